//! Reports all errors in a configuration at once. Startup stops at the first error, which is tedious when fixing a
//! file.

use super::settings::{Setting, Settings};
use super::{BrokerConfig, ConfigError, Sources, check};

/// The errors and warnings that startup would produce for a configuration.
#[derive(Debug, Default)]
pub struct ValidationReport {
    /// The broker would not start unless this is empty.
    pub errors: Vec<ConfigError>,
    pub warnings: Vec<String>,
}

/// Validates a configuration without starting the broker.
pub fn validate_sources(sources: &Sources) -> ValidationReport {
    let merged = match sources.merge() {
        Ok(merged) => merged,
        Err(error) => {
            return ValidationReport { errors: vec![error], ..ValidationReport::default() };
        }
    };
    let validate_one = |(name, setting): (&String, &Setting)| {
        let single = Settings::from([(name.clone(), setting.clone())]);
        // Discard the warnings, because the full load below repeats them.
        check::validate_values(&single, &mut Vec::new()).err()
    };
    let errors: Vec<ConfigError> = merged.settings.iter().filter_map(validate_one).collect();
    if !errors.is_empty() {
        return ValidationReport { errors, warnings: merged.warnings };
    }
    match BrokerConfig::load(sources) {
        Ok(loaded) => ValidationReport {
            errors: Vec::from_iter(loaded.config.check_client_truststores().err()),
            warnings: loaded.warnings,
        },
        Err(error) => ValidationReport { errors: vec![error], warnings: merged.warnings },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(overrides: &[&str]) -> (String, String) {
        let overrides = overrides.iter().map(|entry| (*entry).to_owned()).collect();
        let report = validate_sources(&Sources { overrides, ..Sources::default() });
        let errors: Vec<String> = report.errors.iter().map(ToString::to_string).collect();
        (errors.join("\n"), report.warnings.join("\n"))
    }

    #[test]
    fn reports_all_errors_at_once() {
        let (errors, _) = validate(&["num.partitions=many", "log.retention.bytes=x"]);
        assert!(errors.contains("num.partitions=many") && errors.contains("log.retention.bytes=x"));
        let (errors, _) = validate(&["log.retention.ms=0"]);
        assert!(errors.contains("log.retention.ms=0"), "{errors}");
        let (errors, warnings) = validate(&["num.partitons=3"]);
        assert!(errors.is_empty() && warnings.contains("num.partitions"), "{errors} {warnings}");
    }

    #[test]
    fn reports_a_listener_that_would_trust_the_public_cas_for_its_clients() {
        let errors = |more: &[&str]| {
            let listener = ["listeners=SSL://localhost:1", "security.inter.broker.protocol=SSL"];
            validate(&[&listener, more].concat()).0
        };
        let refused = errors(&["ssl.client.auth=required"]);
        assert!(refused.contains("every public CA; set ssl.truststore.location"), "{refused}");
        assert_eq!(errors(&["ssl.client.auth=required", "ssl.truststore.location=/ca.pem"]), "");
        assert_eq!(errors(&[]), "");
    }
}
