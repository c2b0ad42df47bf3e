//! The configs of the built-in schema registry, and of the validation of records against its schemas.

use controller::image::configs::ResourceConfigs;

use crate::Endpoint;

const MODE: &str = "barnabas.schema.validation.mode";
const KEY_ENABLE: &str = "confluent.key.schema.validation";
const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
const VALUE_ENABLE: &str = "confluent.value.schema.validation";
const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";

/// The topic configs of schema validation, which Apache Kafka does not have.
pub const VALIDATION_KEYS: [&str; 5] =
    [MODE, KEY_ENABLE, KEY_STRATEGY, VALUE_ENABLE, VALUE_STRATEGY];

/// `barnabas.registry.*`: the built-in schema registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltInRegistryConfig {
    /// The addresses of the REST API, named `HTTP` or `HTTPS`. The registry is disabled if the list is empty, which it
    /// always is on a dedicated controller.
    pub listeners: Vec<Endpoint>,
}

/// The schema validation of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidationConfig {
    pub mode: ValidationMode,
    /// `None` if keys are not validated.
    pub key: Option<NameStrategy>,
    /// `None` if values are not validated.
    pub value: Option<NameStrategy>,
}

/// `barnabas.schema.validation.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidationMode {
    /// Rejects a record whose schema is not a version of its subject.
    Id,
    /// Also rejects a record that does not match its schema.
    Full,
    /// Counts the records that [`Self::Full`] would reject, and accepts them.
    Count,
}

/// The rule that derives the subject of a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameStrategy {
    /// `<topic>-key` or `<topic>-value`.
    Topic,
    /// The full name of the record type.
    Record,
    /// `<topic>-<full name of the record type>`.
    TopicRecord,
}

impl ValidationConfig {
    /// Reads the configs that are set on a topic. Returns `None` if neither keys nor values are validated.
    pub fn of(configs: &ResourceConfigs) -> Option<Self> {
        let text = |name: &str| configs.get(name).map_or("", |value| value.trim());
        let strategy = |enable: &str, class: &str| {
            text(enable).eq_ignore_ascii_case("true").then(|| {
                match text(class).rsplit('.').next() {
                    Some("RecordNameStrategy") => NameStrategy::Record,
                    Some("TopicRecordNameStrategy") => NameStrategy::TopicRecord,
                    _ => NameStrategy::Topic,
                }
            })
        };
        let key = strategy(KEY_ENABLE, KEY_STRATEGY);
        let value = strategy(VALUE_ENABLE, VALUE_STRATEGY);
        let mode = match text(MODE) {
            "full" => ValidationMode::Full,
            "count" => ValidationMode::Count,
            _ => ValidationMode::Id,
        };
        key.or(value).map(|_| Self { mode, key, value })
    }
}
