//! The raw JVM options in the environment. `jvm.rs` interprets them.

use super::{Origin, Setting, Settings};

/// The variables with JVM options, in the order in which a JVM started by `kafka-server-start.sh` applies them.
const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The system properties that Kafka's JVM would have. Debug output omits the values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SystemProperties {
    pub(crate) properties: Settings,
    /// The options that define no property.
    pub(crate) other_options: Vec<Setting>,
    /// This is set only in a loaded configuration.
    pub(crate) algorithms: AlgorithmPolicy,
}

/// The algorithms that a listener and its connections to other nodes must not use. The default allows all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlgorithmPolicy {
    /// In upper case.
    pub(crate) disabled: Vec<String>,
    /// Empty allows all.
    pub(crate) named_groups: Vec<String>,
    /// The default of `ssl.cipher.suites`.
    pub(crate) cipher_suites: Vec<String>,
}

impl SystemProperties {
    /// Parses the JVM options in `environment`. The last definition of a property applies.
    pub fn parse(environment: &[(String, String)]) -> Self {
        let mut parsed = Self::default();
        for variable in VARIABLES {
            let values = environment.iter().filter(|(name, _)| name == variable);
            for option in values.flat_map(|(_, value)| split_options(value)) {
                parsed.add(&option, Origin::Env(variable.to_owned()));
            }
        }
        parsed
    }

    fn add(&mut self, option: &str, origin: Origin) {
        if let Some(property) = option.strip_prefix("-D") {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            self.properties.insert(name.to_owned(), Setting { value: value.to_owned(), origin });
        } else {
            self.other_options.push(Setting { value: option.to_owned(), origin });
        }
    }

    /// Parses the JVM options in the environment of this process.
    pub fn of_process() -> Self {
        Self::from_variables(&|name| std::env::var(name).ok())
    }

    /// Parses the JVM options in the variables whose values `lookup` returns.
    pub fn from_variables(lookup: &dyn Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| Some((name.to_owned(), lookup(name)?));
        Self::parse(&VARIABLES.into_iter().filter_map(variable).collect::<Vec<_>>())
    }

    /// Returns the value of a property and the variable that defines it.
    pub fn setting(&self, name: &str) -> Option<&Setting> {
        self.properties.get(name)
    }

    /// Returns the value of a property. It is empty for `-Dname`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.setting(name).map(|setting| setting.value.as_str())
    }

    /// Returns whether a property is `true` in any letter case, like Java's `Boolean.getBoolean`.
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the entries of a comma-separated property.
    pub(crate) fn list(&self, name: &str) -> Option<Vec<String>> {
        let entries = self.get(name)?.split(',').map(str::trim);
        Some(entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
    }

    /// Returns the path in a property that may also be written as `-Dname==PATH` or as a `file:` URL.
    pub fn path(&self, name: &str) -> Option<&str> {
        let path = self.get(name)?.trim_start_matches('=');
        Some(path.strip_prefix("file://").or(path.strip_prefix("file:")).unwrap_or(path))
    }
}

/// Splits `text` at white space, and removes the quotes around a value.
///
/// Kafka's scripts do not interpret quotes, so a quote elsewhere, such as in a password, is an ordinary character.
fn split_options(text: &str) -> Vec<String> {
    const QUOTES: [char; 2] = ['"', '\''];
    let mut options = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        let quoted = QUOTES.into_iter().find_map(|quote| {
            let (name, _) = word.split_once(quote)?;
            let (value, after) = rest.split_once(quote)?.1.split_once(quote)?;
            (name.is_empty() || name.ends_with('=')).then_some((name, value, after))
        });
        match quoted {
            // An environment file of Docker keeps the quotes around a whole list of options.
            Some(("", list, _)) if list.contains(" -") => options.extend(split_options(list)),
            Some((name, value, _)) => options.push(format!("{name}{value}")),
            None => options.push(word.to_owned()),
        }
        rest = quoted.map_or(after, |(_, _, after)| after).trim_start();
    }
    options
}
