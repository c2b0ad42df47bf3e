//! Lists the schemas that topics with full validation use, but that cannot validate data.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_config::registry::{NameStrategy, ValidationConfig, ValidationMode};
use broker_security::context::RequestContext;
use controller::image::configs::ConfigResourceType;
use node_common::blocking;

use super::Registry;
use crate::cpu_limit::{CPU_TIME_MAX, CpuLimit};
use crate::subject;

/// The most warnings in a response.
const WARNINGS_MAX: usize = 20;

impl Registry {
    /// Returns a warning for each such version that the caller may read.
    ///
    /// With a `topic`, only its subjects count. They do so in any mode, because this broker may not know its new configs yet.
    pub(crate) async fn unchecked(
        self: &Arc<Self>,
        context: &RequestContext,
        topic: Option<&str>,
    ) -> Result<Vec<String>, String> {
        let image = self.host.node.image();
        let mut used: BTreeSet<_> = topic.into_iter().collect();
        let mut uses_record_names = false;
        for (resource, configs) in image.configs.iter() {
            if resource.kind == ConfigResourceType::Topic
                && topic.is_none_or(|topic| *resource.name == *topic)
                && let Some(config) = ValidationConfig::of(configs)
                && config.mode != ValidationMode::Id
            {
                used.insert(&*resource.name);
                uses_record_names |=
                    [config.key, config.value].contains(&Some(NameStrategy::Record));
            }
        }
        if used.is_empty() {
            return Ok(Vec::new());
        }
        self.catch_up().await.map_err(|error| error.message)?;
        let _turn = self.readers.acquire(context.connection.principal().clone()).await;
        // A subject is a record name, or a topic followed by `-key`, `-value` or a record name.
        let is_used = |name: &str| match name.rsplit_once('-') {
            Some((topic, "key" | "value")) => used.contains(topic),
            _ => {
                uses_record_names || name.match_indices('-').any(|it| used.contains(&name[..it.0]))
            }
        };
        Ok(blocking::allow(|| self.warnings(context, &is_used)))
    }

    fn warnings(&self, context: &RequestContext, is_used: &dyn Fn(&str) -> bool) -> Vec<String> {
        let store = self.store();
        let limit = CpuLimit::start();
        let mut warnings = Vec::new();
        for version in store.with_prefix("") {
            if version.deleted
                || !is_used(subject::split(&version.subject).1)
                || !self.as_caller(context, |caller| caller.may_read(&version.subject))
            {
                continue;
            }
            if warnings.len() == WARNINGS_MAX || limit.is_exceeded() {
                warnings.push(format!(
                    "The search for schemas that cannot validate data has stopped at its limit of {WARNINGS_MAX} results \
                     or {CPU_TIME_MAX:?}. Watch the metric barnabas_schema_unchecked_records_total."
                ));
                break;
            }
            warnings.extend(store.validator(version).err());
        }
        warnings
    }
}
