//! The operator of a mirror. It repeats each request until the status shows its effect.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, Route, Seed};
use broker_client::json_api::mirror::{
    MirrorRequest, MirrorStatus, PromotionOptions, Selection, Settings, TopicState,
};
use broker_client::json_api::{JsonResponse as _, decode_response, encode_request};
use broker_client::{ClientConfig, Security};

use super::clients::Commit;
use crate::kernel;
use crate::run::client::Client;
use crate::run::node::MIRROR;
use crate::run::operator::Operator;
use crate::run::plan::{BROKER_PORT, Feature};
use crate::run::report::fail;
use crate::run::topics::Topic;
use crate::run::world::{LIVENESS_TIMEOUT, World, poll};

const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// The `--timeout` of the CLI.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

/// The evidence that the source receives no record after a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Safeguard {
    Fence,
    FenceWhenIdle,
    /// The operator confirms that all producers have stopped.
    NoFence,
}

pub(super) struct Mirror {
    /// The only topic that has a reason to fail.
    pub(super) diverged: Option<Topic>,
    /// A commit of the only group that the operator deletes on the destination if a refused promotion names it.
    pub(super) rehearsed: Option<Commit>,
    destination: &'static World,
    client: Client,
}

impl Mirror {
    pub(super) fn new(destination: &'static World) -> Self {
        Self { diverged: None, rehearsed: None, destination, client: Client::new(8_000) }
    }

    async fn send(&mut self, request: MirrorRequest) -> Result<(), String> {
        let broker = self.destination.any_broker();
        tracing::info!("Operator sends to broker {broker}: {request:?}");
        let message = encode_request(&request).expect("the request is valid");
        let response = self.client.call(broker, 0, &message).await?;
        let result = response.checked_body().map(String::from_utf8_lossy);
        tracing::info!("Operator receives {result:?}");
        result.map(drop).map_err(|error| format!("{request:?} fails on broker {broker}: {error}"))
    }

    /// Returns the status according to a random broker. Fails the run if a topic has failed without a reason.
    async fn find(&mut self) -> Result<Option<MirrorStatus>, String> {
        let request = MirrorRequest::Describe { mirror: None };
        let message = encode_request(&request).expect("the request is valid");
        let response = self.client.call(self.destination.any_broker(), 0, &message).await?;
        let mut mirrors: Vec<MirrorStatus> =
            decode_response(&response).map_err(|error| format!("Describe fails: {error}"))?;
        for topic in mirrors.iter().flat_map(|mirror| &mirror.topics) {
            if topic.state == TopicState::Failed
                && self.diverged.is_none_or(|diverged| diverged.name() != topic.topic)
            {
                fail(format!("{} fails with an intact source: {:?}", topic.topic, topic.failure));
            }
        }
        Ok(mirrors.pop())
    }

    pub(super) async fn describe(&mut self) -> Result<MirrorStatus, String> {
        self.find().await?.ok_or_else(|| "the mirror does not exist".to_owned())
    }

    /// Appends the status to the description of a problem.
    pub(super) async fn explain(&mut self, problem: String) -> String {
        let status = self.describe().await.map_or_else(|error| error, |it| summary(&it));
        format!("{problem}; {status}")
    }

    pub(super) async fn set_paused(&mut self, is_paused: bool) -> Result<(), String> {
        let MirrorStatus { mirror, version, settings, .. } = self.describe().await?;
        self.send(MirrorRequest::Alter {
            mirror,
            version,
            settings: Settings { is_paused, ..settings },
        })
        .await
    }

    pub(super) async fn begin_promotion(&mut self, safeguard: Safeguard) -> Result<(), String> {
        self.begin_cutover(Selection::default(), Some(safeguard)).await
    }

    async fn begin_cutover(
        &mut self,
        topics: Selection,
        safeguard: Option<Safeguard>,
    ) -> Result<(), String> {
        let mirror = MIRROR.to_owned();
        let request = match safeguard {
            Some(safeguard) => {
                let idle_ms = Some(if safeguard == Safeguard::Fence { 0 } else { 5_000 });
                let no_fence = safeguard == Safeguard::NoFence;
                let options = PromotionOptions { no_fence, idle_ms, moved: Vec::new() };
                MirrorRequest::Promote { mirror, topics, options, dry_run: false }
            }
            None => MirrorRequest::Failover { mirror, topics, dry_run: false, moved: Vec::new() },
        };
        let result = self.send(request).await;
        if let Err(error) = &result
            && let Some(commit) = self.rehearsed.filter(|it| error.contains(&it.group_id()))
        {
            commit.delete_group(self.destination).await?;
        }
        result
    }

    pub(super) async fn cancel_promotion(&mut self) -> Result<(), String> {
        let topics = Selection::default();
        self.send(MirrorRequest::Cancel { mirror: MIRROR.into(), topics }).await
    }

    /// Returns once all topics are mirrored.
    pub(super) async fn start(&mut self, source: &'static World, is_failback: bool) {
        poll(LIVENESS_TIMEOUT, POLL_INTERVAL, async || {
            let result = self.try_start(is_failback).await;
            if let Err(error) = &result
                && let Some(topic) = self.topic_with_more_partitions(error)
            {
                _ = Operator::new(source).add_partition(topic).await;
            }
            result
        })
        .await;
    }

    /// Returns the topic that a refused failback names as having too few partitions on the source. That happens if a
    /// failover precedes the mirroring of a new partition.
    fn topic_with_more_partitions(&self, error: &str) -> Option<Topic> {
        let is_named = |topic: &Topic| error.contains(&format!("topic {}: ", topic.name()));
        let topic = Topic::of(&self.destination.plan).into_iter().find(is_named);
        topic.filter(|_| error.contains("add the others there"))
    }

    async fn try_start(&mut self, is_failback: bool) -> Result<(), String> {
        let mirror = MIRROR.to_owned();
        let Some(status) = self.find().await? else {
            self.send(MirrorRequest::Create { mirror, settings: self.settings() }).await?;
            return Err("the new mirror is not listed".to_owned());
        };
        if status.settings.is_paused {
            self.set_paused(false).await?;
        }
        let is_blocked = status.problems.iter().any(|it| it.contains("incomplete resync"));
        let begun = [
            TopicState::Mirroring,
            if is_blocked { TopicState::Mirroring } else { TopicState::Resyncing },
        ];
        let topics = self.topics_outside(&status, &begun);
        if is_failback && !topics.include.is_empty() {
            self.send(MirrorRequest::Resync { mirror, topics, dry_run: false, confirmed: None })
                .await?;
        }
        self.check_state(&status, TopicState::Mirroring)
    }

    /// Promotes all topics, and returns the status once they are writable.
    pub(super) async fn promote(&mut self, safeguard: Safeguard) -> MirrorStatus {
        poll(LIVENESS_TIMEOUT, POLL_INTERVAL, async || self.try_cut_over(Some(safeguard)).await)
            .await
    }

    /// Fails over all topics, and returns the status once they are writable.
    pub(super) async fn fail_over(&mut self) -> MirrorStatus {
        poll(LIVENESS_TIMEOUT, POLL_INTERVAL, async || self.try_cut_over(None).await).await
    }

    async fn try_cut_over(&mut self, safeguard: Option<Safeguard>) -> Result<MirrorStatus, String> {
        let force = safeguard.is_none();
        let status = self.describe().await?;
        if status.settings.is_paused && !force {
            self.set_paused(false).await?;
        }
        let mut begun = vec![TopicState::Writable];
        begun.extend((!force).then_some(TopicState::Promoting));
        let topics = self.topics_outside(&status, &begun);
        if !topics.include.is_empty() {
            self.begin_cutover(topics, safeguard).await?;
        }
        self.check_state(&status, TopicState::Writable).map(|()| status)
    }

    fn check_state(&self, status: &MirrorStatus, state: TopicState) -> Result<(), String> {
        match self.topics_outside(status, &[state]).include.first() {
            Some(topic) => Err(format!("{topic} is not {state:?}; {}", summary(status))),
            None => Ok(()),
        }
    }

    /// Selects the topics that are in none of `states`, or are not mirror topics.
    fn topics_outside(&self, status: &MirrorStatus, states: &[TopicState]) -> Selection {
        let names = Topic::of(&self.destination.plan).into_iter().map(|it| it.name().to_owned());
        let has_schemas = self.destination.plan.has(Feature::Schemas);
        let names = names.chain(has_schemas.then(|| "_schemas".to_owned()));
        let is_outside = |name: &String| {
            !status.topics.iter().any(|it| it.topic == *name && states.contains(&it.state))
        };
        Selection { include: names.filter(is_outside).collect(), exclude: Vec::new() }
    }

    fn settings(&self) -> Settings {
        let plan = &self.destination.plan;
        let mut configs = BTreeMap::new();
        // The faults that this cluster must tolerate depend on its own value.
        configs.insert("min.insync.replicas".to_owned(), plan.min_insync_replicas.to_string());
        if plan.has(Feature::Tiering) {
            configs.insert("remote.storage.enable".to_owned(), "true".to_owned());
            configs.insert("local.retention.ms".to_owned(), plan.local_retention_ms.to_string());
        }
        Settings {
            configs,
            replication_factor: Some(plan.replication_factor as i16),
            bytes_per_second: plan.seed.is_multiple_of(3).then_some(10_000),
            ..Settings::default()
        }
    }
}

/// Connects to a random broker as the CLI does.
pub(super) async fn connect(world: &World) -> Result<Cluster, String> {
    let address = format!("{}:{BROKER_PORT}", kernel::address(world.any_broker()));
    let address = address.parse().expect("the address is valid");
    let config = ClientConfig {
        request_timeout: REQUEST_TIMEOUT,
        lost_after: REQUEST_TIMEOUT,
        startup_grace: Duration::ZERO,
        ..ClientConfig::default()
    };
    let seeds = [Seed { address, security: Security::default() }];
    let result = Cluster::connect(&seeds, Route::Advertised, config).await;
    result.map_err(|error| format!("the CLI cannot connect: {error}"))
}

fn summary(status: &MirrorStatus) -> String {
    let mut text = String::new();
    for topic in &status.topics {
        text +=
            &format!("{} is {:?}, waiting for {:?}", topic.topic, topic.state, topic.waiting_for);
        for it in &topic.partitions {
            text += &format!(
                " [{}: epoch {}, LSO {}, HW {}, source end {:?}, error {:?}]",
                it.partition,
                it.leader_epoch,
                it.last_stable_offset,
                it.high_watermark,
                it.source_end_offset,
                it.error
            );
        }
        text += "; ";
    }
    format!("{text}paused: {}; {:?}", status.settings.is_paused, status.sync)
}
