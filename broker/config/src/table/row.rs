//! The row type of the config table, and its `const` builder functions.
//!
//! A row starts with the key's type, as in `int("node.id")`. It ends with the support status (`.implemented`,
//! `.not_applicable` or `.rejected`), which takes the description that DescribeConfigs returns.

/// The data type of a config, as in Kafka's `ConfigDef.Type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    Boolean,
    Short,
    Int,
    Long,
    Double,
    String,
    /// Comma-separated.
    List,
    /// A Java class name. Known names select a built-in implementation.
    Class,
    /// A string that is never displayed.
    Password,
}

impl ConfigType {
    /// Returns Kafka's name of the type, as in "Not a number of type INT".
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Short => "SHORT",
            Self::Int => "INT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::String => "STRING",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }

    /// Returns the `config_type` value for a DescribeConfigs response (KIP-569).
    pub fn wire_id(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }
}

/// The constraint on a config value, in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    BetweenDoubles(f64, f64),
    /// One of these values. For a list, this applies to each element.
    OneOf(&'static [&'static str]),
    OneOfIgnoreCase(&'static [&'static str]),
    /// A gzip level, or -1 for the codec's default.
    GzipLevel,
    NonEmpty,
    NonEmptyList,
    /// `partition:broker` pairs, or `*`.
    ThrottledReplicas,
    /// latest, earliest or `by_duration:` and an ISO-8601 duration.
    OffsetReset,
    /// A log level, or per-module levels.
    LogLevels,
}

/// Whether and how a broker config can be changed at runtime (KIP-226).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateMode {
    /// Requires a restart.
    ReadOnly,
    /// Dynamically, for one broker at a time.
    PerBroker,
    /// Dynamically, for one broker or as the cluster-wide default.
    ClusterWide,
}

impl UpdateMode {
    /// Returns the name used in Kafka's config reference.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "read-only",
            Self::PerBroker => "per-broker",
            Self::ClusterWide => "cluster-wide",
        }
    }
}

/// How this release supports a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The value has the effect that Kafka's documentation promises.
    Implemented,
    /// The key tunes something that only Kafka's implementation has. Setting it logs a warning.
    NotApplicable,
    /// The key selects a Java plugin that affects security. A value that needs a plugin prevents startup.
    Rejected,
}

impl Support {
    /// Returns the label of a key that is accepted and ignored, or `None` for any other key.
    pub fn ignored_label(self) -> Option<&'static str> {
        match self {
            Self::NotApplicable => Some("not applicable"),
            Self::Implemented | Self::Rejected => None,
        }
    }
}

/// One configuration key.
#[derive(Debug, Clone, Copy)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: ConfigType,
    /// `None` is Kafka's `null`.
    pub default: Option<&'static str>,
    /// Kafka does not start without this key. Barnabas uses a built-in value instead.
    pub required: bool,
    pub validator: Validator,
    pub update: UpdateMode,
    /// For a topic or group key, the broker keys that hold its default, highest precedence first.
    pub broker_defaults: &'static [&'static str],
    /// Not shown unless set, as in Kafka.
    pub internal: bool,
    /// Whether a change may help to delete, move or consume the records on a full disk. The controller stores such a
    /// change even if its own disk is full.
    pub relieves_disks: bool,
    pub support: Support,
    /// Why the key is ignored. It is empty unless the key is not applicable.
    pub reason: &'static str,
    /// For [`Support::Rejected`], the values other than the default that match the built-in behavior.
    pub equivalents: &'static [&'static str],
    pub doc: &'static str,
}

pub(super) const fn boolean(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Boolean)
}
pub(super) const fn short(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Short)
}
pub(super) const fn int(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Int)
}
pub(super) const fn long(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Long)
}
pub(super) const fn double(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Double)
}
pub(super) const fn string(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::String)
}
pub(super) const fn list(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::List)
}
pub(super) const fn class(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Class)
}
pub(super) const fn password(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Password)
}

impl ConfigKey {
    /// Returns whether the value must never be displayed.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Returns whether `value` enables a security feature that Barnabas does not have.
    pub fn is_unsupported_protection(&self, value: &str) -> bool {
        let mut supported = self.default.iter().chain(self.equivalents);
        self.support == Support::Rejected
            && !value.is_empty()
            && !supported.any(|supported| supported.eq_ignore_ascii_case(value))
    }

    const fn new(name: &'static str, kind: ConfigType) -> Self {
        Self {
            name,
            kind,
            default: None,
            required: false,
            validator: Validator::Any,
            update: UpdateMode::ReadOnly,
            broker_defaults: &[],
            internal: false,
            relieves_disks: false,
            support: Support::NotApplicable,
            reason: "",
            equivalents: &[],
            doc: "",
        }
    }

    pub(super) const fn default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }
    pub(super) const fn required(mut self) -> Self {
        self.required = true;
        self
    }
    pub(super) const fn valid(mut self, valid: Validator) -> Self {
        self.validator = valid;
        self
    }
    pub(super) const fn min(self, min: i64) -> Self {
        self.valid(Validator::AtLeast(min))
    }
    pub(super) const fn range(self, min: i64, max: i64) -> Self {
        self.valid(Validator::Between(min, max))
    }
    pub(super) const fn one_of(self, words: &'static [&'static str]) -> Self {
        self.valid(Validator::OneOf(words))
    }
    pub(super) const fn per_broker(mut self) -> Self {
        self.update = UpdateMode::PerBroker;
        self
    }
    pub(super) const fn cluster_wide(mut self) -> Self {
        self.update = UpdateMode::ClusterWide;
        self
    }
    pub(super) const fn falls_back_to(mut self, broker_keys: &'static [&'static str]) -> Self {
        self.broker_defaults = broker_keys;
        self
    }
    pub(super) const fn equivalent(mut self, values: &'static [&'static str]) -> Self {
        self.equivalents = values;
        self
    }
    pub(super) const fn internal(mut self) -> Self {
        self.internal = true;
        self
    }
    pub(super) const fn relieves_disks(mut self) -> Self {
        self.relieves_disks = true;
        self
    }
    pub(super) const fn implemented(self, doc: &'static str) -> Self {
        self.with_support(Support::Implemented, doc)
    }
    pub(super) const fn not_applicable(mut self, reason: &'static str, doc: &'static str) -> Self {
        self.reason = reason;
        self.with_support(Support::NotApplicable, doc)
    }
    pub(super) const fn rejected(self, doc: &'static str) -> Self {
        self.with_support(Support::Rejected, doc)
    }
    const fn with_support(mut self, support: Support, doc: &'static str) -> Self {
        self.support = support;
        self.doc = doc;
        self
    }
}
