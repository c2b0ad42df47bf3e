//! Validates produced records against the schemas of their subjects.
//!
//! Invariant: an unknown schema is a permanent error only if this broker has caught up with the registry since the request
//! arrived. The producer may have registered the schema on another broker a moment ago.
//!
//! A schema that cannot validate data is not the fault of a record. Such a record passes with its ID, and is counted.

mod field;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use broker_component::{
    Component, ProduceCheck, ProduceChecks, ProducedBatch, Rejection, TopicExtension,
};
use broker_config::registry::{NameStrategy, ValidationConfig, ValidationMode};
use broker_config::schedule::delivered_key;
use broker_schema::wire::{KEY_HEADER, VALUE_HEADER};
use controller::image::configs::{ConfigResource, ResourceConfigs, SCHEDULE_TARGET};
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use protocol_codec::records::compression::decompress;
use protocol_codec::records::{Compression, RecordIter};
use storage::LogConfig;

use self::field::{FieldCheck, Violation};
use crate::cpu_limit::{CPU_TIME_MAX, CpuLimit};
use crate::service::Registry;

/// The largest batch that is decompressed for validation.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The topic extension of schema validation, and the component that exports its metrics. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Validation {
    /// It is set later, because extensions exist before the registry does.
    registry: Arc<OnceLock<Weak<Registry>>>,
    invalid: Counts,
    /// The keys and values whose schema cannot validate data.
    unchecked: Counts,
}

/// A number for each topic.
#[derive(Clone, Debug, Default)]
struct Counts(Arc<Mutex<BTreeMap<String, u64>>>);

impl Counts {
    /// Adds `count` to the topic's total. Returns the new total if it has reached another power of two.
    fn add(&self, topic: &str, count: u64) -> Option<u64> {
        let mut totals = self.0.lock();
        let total = totals.entry(topic.to_owned()).or_default();
        let before = *total;
        *total += count;
        (before.checked_ilog2() != total.checked_ilog2()).then_some(*total)
    }

    fn collect(&self, out: &mut Exposition, name: &'static str, help: &'static str) {
        for (topic, count) in &*self.0.lock() {
            out.counter(name, help, &[("topic", topic.as_str())], *count);
        }
    }
}

impl Validation {
    /// Sets the registry. Call it before the broker serves clients.
    pub fn attach(&self, registry: &Arc<Registry>) {
        self.registry.get_or_init(|| Arc::downgrade(registry));
    }

    fn enabled_registry(&self) -> Option<Arc<Registry>> {
        self.registry.get()?.upgrade().filter(|registry| registry.is_enabled())
    }
}

impl TopicExtension for Validation {
    fn apply(&self, configs: &ResourceConfigs, _: &mut LogConfig, checks: &mut ProduceChecks) {
        let own = ValidationConfig::of(configs).map(Rules::Own);
        let target = configs.get(SCHEDULE_TARGET).cloned().map(Rules::Target);
        for rules in own.into_iter().chain(target) {
            checks.push(Arc::new(SchemaCheck { validation: self.clone(), rules }));
        }
    }
}

impl Component for Validation {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async {})
    }

    fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if !delta.topics_deleted.is_empty() {
            for counts in [&self.invalid, &self.unchecked] {
                counts.0.lock().retain(|topic, _| image.topics.by_name(topic).is_some());
            }
        }
    }

    fn collect(&self, out: &mut Exposition) {
        let help =
            "Produced records that failed schema validation. A rejected batch counts as one.";
        self.invalid.collect(out, "barnabas_schema_invalid_records_total", help);
        let help = "Produced keys and values of which only the ID was checked, because their schema cannot validate data.";
        self.unchecked.collect(out, "barnabas_schema_unchecked_records_total", help);
    }
}

/// The first invalid record of a batch.
struct Failure {
    index: i32,
    violation: Violation,
    /// The number of invalid records that the scan has found.
    count: u64,
}

impl Failure {
    fn rejection(&self, topic: &str) -> Rejection {
        let Self { index, violation: Violation { code, reason, .. }, .. } = self;
        let message = format!(
            "Record {index} of the batch fails the schema validation of topic {topic}, because {reason}."
        );
        Rejection { code: *code, record_index: Some(*index), message }
    }
}

/// The source of the configs and subjects of a check.
enum Rules {
    Own(ValidationConfig),
    /// The target of a schedule topic. Deliveries are not validated, because a rejection would block their partition.
    Target(Arc<str>),
}

struct SchemaCheck {
    validation: Validation,
    rules: Rules,
}

impl SchemaCheck {
    /// Returns the topic whose subjects apply and its config, or `None` if the batch is not validated.
    fn resolve<'a>(&'a self, produced: &ProducedBatch<'a>) -> Option<(&'a str, ValidationConfig)> {
        match &self.rules {
            _ if produced.is_own_write => None,
            Rules::Own(config) => Some((&*produced.partition.topic, *config)),
            Rules::Target(topic) => {
                let image = produced.node.image();
                let configs = image.configs.get(&ConfigResource::topic(topic.clone()))?;
                Some((&**topic, ValidationConfig::of(configs)?))
            }
        }
    }

    /// Returns the first invalid record. Only [`ValidationMode::Count`] reads beyond it.
    fn scan(
        &self,
        [keys, values]: &mut [Option<FieldCheck<'_>>; 2],
        config: ValidationConfig,
        produced: &ProducedBatch<'_>,
    ) -> Option<Failure> {
        let fail = |code, index, reason, count| {
            Some(Failure { index, violation: Violation::new(code, reason), count })
        };
        let Some(bytes) = plain_records(produced) else {
            let reason = format!(
                "the batch has more than {DECOMPRESSED_BYTES_MAX} bytes uncompressed: lower batch.size"
            );
            return fail(ErrorCode::MessageTooLarge, 0, reason, 1);
        };
        let limit = parses_schemas(config).then(CpuLimit::start);
        let mut first = None;
        let mut count = 0;
        for (index, record) in
            (0..).zip(RecordIter::new(&bytes, produced.batch.header().records_count))
        {
            let Ok(record) = record else {
                return fail(ErrorCode::InvalidRecord, index, "it is malformed".to_owned(), 1);
            };
            if limit.as_ref().is_some_and(CpuLimit::is_exceeded) {
                let reason = format!(
                    "checking the batch takes more than {CPU_TIME_MAX:?}: lower batch.size"
                );
                return fail(ErrorCode::MessageTooLarge, index, reason, count + 1);
            }
            let key = match self.rules {
                Rules::Own(_) => record.key,
                // A tombstone cancels a scheduled record, and is not delivered.
                Rules::Target(_) => record.value.and_then(|_| delivered_key(&record)),
            };
            let checked =
                keys.as_mut().zip(key).map_or(Ok(()), |(it, key)| it.check(&record, key)).and_then(
                    |()| {
                        values
                            .as_mut()
                            .zip(record.value)
                            .map_or(Ok(()), |(it, value)| it.check(&record, value))
                    },
                );
            if let Err(mut violation) = checked {
                if violation.code == Rejection::STALE {
                    if produced.refreshed != Some(true) {
                        return Some(Failure { index, violation, count: 0 });
                    }
                    violation.code = ErrorCode::InvalidRecord;
                }
                first.get_or_insert((index, violation));
                count += 1;
                if config.mode != ValidationMode::Count {
                    break;
                }
            }
        }
        first.map(|(index, violation)| Failure { index, violation, count })
    }
}

impl ProduceCheck for SchemaCheck {
    fn check(&self, produced: &ProducedBatch<'_>) -> Result<(), Rejection> {
        let Some((topic, config)) = self.resolve(produced) else { return Ok(()) };
        let only_counts = config.mode == ValidationMode::Count;
        let retry = |message| {
            if only_counts {
                Ok(())
            } else {
                Err(Rejection { code: Rejection::STALE, record_index: None, message })
            }
        };
        let Some(registry) = self.validation.enabled_registry() else {
            let message = format!(
                "Topic {topic} has schema validation, but the schema registry is disabled. Set \
                 barnabas.registry.listeners on all brokers, or remove the topic's confluent.*.schema.validation."
            );
            tracing::warn!("{message}");
            return retry(message);
        };
        if !registry.is_loaded() {
            // A broker without listeners loads the schemas on demand.
            registry.request_round();
            return retry("This broker is loading the schemas.".to_owned());
        }
        let store = registry.store();
        let fields = [(("key", KEY_HEADER), config.key), (("value", VALUE_HEADER), config.value)];
        let mut fields = fields.map(|(field, strategy)| {
            strategy.map(|it| FieldCheck::new(&store, topic, field, it, config.mode))
        });
        let failure = self.scan(&mut fields, config, produced);
        if failure.as_ref().is_none_or(|it| only_counts && it.violation.code != Rejection::STALE) {
            for (count, reason) in fields.into_iter().filter_map(|field| field?.unchecked) {
                if let Some(unchecked_records) = self.validation.unchecked.add(topic, count) {
                    tracing::warn!(topic, unchecked_records, "{reason}");
                }
            }
        }
        let Some(failure) = failure else { return Ok(()) };
        if failure.violation.code == Rejection::STALE {
            // The request refreshes and checks again. Counting does not wait for a registry that is unavailable.
            if produced.refreshed.is_none() && !registry.is_failing() {
                return Err(failure.rejection(topic));
            }
            return retry("This broker has not loaded the latest schemas yet.".to_owned());
        }
        self.validation.invalid.add(topic, failure.count);
        // librdkafka does not show the reason to its user. The line has no record index, so that the log suppresses repeats.
        let summary = &failure.violation.summary;
        tracing::warn!(topic, "A record fails the schema validation, because {summary}");
        if only_counts { Ok(()) } else { Err(failure.rejection(topic)) }
    }

    fn is_slow(&self, produced: &ProducedBatch<'_>) -> bool {
        self.resolve(produced).is_some_and(|(_, config)| parses_schemas(config))
    }

    fn refresh(&self) -> BoxFuture<bool> {
        let registry = self.validation.enabled_registry();
        Box::pin(async move {
            let Some(registry) = registry else { return false };
            registry.catch_up().await.is_ok()
        })
    }
}

/// Returns the uncompressed records of a valid batch, or `None` if they are too large.
fn plain_records<'a>(produced: &ProducedBatch<'a>) -> Option<Cow<'a, [u8]>> {
    let ProducedBatch { batch, decompressed, .. } = *produced;
    match batch.header().attributes.compression().ok()? {
        Compression::None => Some(Cow::Borrowed(&batch.payload()[..])),
        _ if !decompressed.is_empty() => Some(Cow::Borrowed(decompressed)),
        codec => decompress(codec, batch.payload(), DECOMPRESSED_BYTES_MAX).ok().map(Cow::Owned),
    }
}

fn parses_schemas(config: ValidationConfig) -> bool {
    config.mode != ValidationMode::Id
        || config.key.into_iter().chain(config.value).any(|it| it != NameStrategy::Topic)
}
