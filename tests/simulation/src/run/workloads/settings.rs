//! Changes metadata that no other client depends on, and checks that every broker has each acknowledged change.

mod requests;

use std::collections::BTreeMap;

use self::requests::{INVALID, Setting, Value};
use crate::run::client::Client;
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick};
use crate::run::report::{count, fail};
use crate::run::world::{Phase, World, eventually};

struct Workload {
    world: &'static World,
    client: Client,
    acknowledged: BTreeMap<Setting, Value>,
    /// The changes without an acknowledgement, which can take effect after newer ones.
    uncertain: Vec<(Setting, Value)>,
}

pub(super) async fn run(world: &'static World) {
    let (acknowledged, uncertain) = Default::default();
    let mut workload = Workload { world, client: Client::new(2_000), acknowledged, uncertain };
    while world.is_before(Phase::LastWrites) {
        world.think(4_000).await;
        let setting = workload.any_setting();
        let value = if one_in(8) { INVALID } else { (!one_in(3)).then(|| setting.any_value()) };
        _ = workload.change(setting, value).await;
    }
    let setting = workload.any_setting();
    eventually(async || workload.change(setting, Some(setting.any_value())).await).await;
    for setting in workload.acknowledged.clone().into_keys() {
        eventually(async || workload.check(setting).await).await;
        count("checked settings");
    }
}

impl Workload {
    fn any_setting(&self) -> Setting {
        let number = fastrand::u8(..3);
        let mut settings = vec![
            Setting::Acl(number),
            Setting::Quota(number),
            Setting::ScramUser(number),
            Setting::GroupConfig(number),
            Setting::BrokerConfig(one_in(2).then(|| self.world.any_broker())),
        ];
        let (user, name, level) = pick(&[
            (Feature::ShareGroup, "share.version", 2),
            (Feature::StreamsGroup, "streams.version", 1),
        ]);
        settings.extend((!self.world.plan.has(user)).then_some(Setting::FeatureLevel(name, level)));
        pick(&settings)
    }

    async fn change(&mut self, setting: Setting, value: Value) -> Result<(), String> {
        let broker = setting.only_broker().unwrap_or_else(|| self.world.any_broker());
        let result = setting.write(&mut self.client, broker, value).await;
        tracing::debug!(broker, ?result, "Set {setting:?} to {value:?}");
        match (result.is_ok(), value) {
            (true, INVALID) => fail(format!("broker {broker} accepts an invalid {setting:?}")),
            (false, INVALID) => {}
            (true, _) => _ = self.acknowledged.insert(setting, value),
            (false, _) => self.uncertain.push((setting, value)),
        }
        result
    }

    async fn check(&mut self, setting: Setting) -> Result<(), String> {
        let expected = self.acknowledged[&setting];
        let mut found = Vec::new();
        for broker in setting.only_broker().map_or(self.world.plan.brokers.clone(), |id| id..=id) {
            found.push(setting.read(&mut self.client, broker).await?);
        }
        let is_allowed = found[0] == expected || self.uncertain.contains(&(setting, found[0]));
        if !is_allowed || found.iter().any(|value| *value != found[0]) {
            return Err(format!(
                "the brokers have {found:?} for {setting:?} instead of {expected:?}"
            ));
        }
        Ok(())
    }
}
