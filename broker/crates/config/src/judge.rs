//! Reports all errors in a configuration at once. Startup stops at the first error, which is tedious when fixing a
//! file.

use super::settings::{Setting, Settings};
use super::{BrokerConfig, ConfigError, Sources, check};

/// The errors and warnings that startup would produce for a configuration.
#[derive(Debug, Default)]
pub struct Judgement {
    /// The broker would not start unless this is empty.
    pub errors: Vec<ConfigError>,
    pub warnings: Vec<String>,
}

/// Validates a configuration without starting the broker.
pub fn judge(sources: &Sources) -> Judgement {
    let merged = match sources.merge() {
        Ok(merged) => merged,
        Err(error) => return Judgement { errors: vec![error], ..Judgement::default() },
    };
    let alone = |(name, setting): (&String, &Setting)| {
        let alone = Settings::from([(name.clone(), setting.clone())]);
        // Discard the warnings, because the full load below repeats them.
        check::settings(&alone, &mut Vec::new()).err()
    };
    let errors: Vec<ConfigError> = merged.settings.iter().filter_map(alone).collect();
    if !errors.is_empty() {
        return Judgement { errors, warnings: merged.warnings };
    }
    match BrokerConfig::load(sources) {
        Ok(loaded) => Judgement { errors, warnings: loaded.warnings },
        Err(error) => Judgement { errors: vec![error], warnings: merged.warnings },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(overrides: &[&str]) -> (String, String) {
        let overrides = overrides.iter().map(|one| (*one).to_owned()).collect();
        let said = judge(&Sources { overrides, ..Sources::default() });
        let errors: Vec<String> = said.errors.iter().map(ToString::to_string).collect();
        (errors.join("\n"), said.warnings.join("\n"))
    }

    #[test]
    fn all_mistakes_are_named_at_once() {
        let (errors, _) = judged(&["num.partitions=many", "log.retention.bytes=x"]);
        assert!(errors.contains("num.partitions=many") && errors.contains("log.retention.bytes=x"));
        let (errors, _) = judged(&["log.retention.ms=0"]);
        assert!(errors.contains("log.retention.ms=0"), "{errors}");
        let (errors, warnings) = judged(&["num.partitons=3"]);
        assert!(errors.is_empty() && warnings.contains("num.partitions"), "{errors} {warnings}");
    }
}
