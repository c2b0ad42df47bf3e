//! Checks a node's config file for errors, ineffective or insecure configs and unusable certificates.

use std::path::PathBuf;

use broker_admin::doctor::{Check, Finding};
use broker_config::{BrokerConfig, Sources, validate_sources};
use broker_security::advice::{access_warnings, hostname_mismatches};
use broker_security::kerberos;
use broker_security::tls::NodeTls;
use broker_server::run::check_former_default;
use rustls_pki_types::UnixTime;
use storage::fs::RealFs;

#[derive(Debug)]
pub(super) struct ConfigFindings {
    pub(super) findings: Vec<Finding>,
    /// `None` if the config is invalid.
    pub(super) config: Option<BrokerConfig>,
}

pub(super) fn check(file: PathBuf, environment: Vec<(String, String)>) -> ConfigFindings {
    let sources = Sources { file: Some(file), environment, ..Sources::default() };
    let validation = validate_sources(&sources);
    let errors =
        validation.errors.iter().map(|item| Finding::problem(Check::Config, item.to_string()));
    let warnings = validation.warnings.into_iter().map(|item| Finding::advice(Check::Config, item));
    let mut findings: Vec<Finding> = errors.chain(warnings).collect();
    // The errors of an invalid config are already in `findings`.
    let Ok(loaded) = BrokerConfig::load(&sources) else {
        return ConfigFindings { findings, config: None };
    };
    let left_behind = check_former_default(&loaded.config, &RealFs).err();
    findings.extend(left_behind.map(|error| Finding::problem(Check::Config, error.to_string())));
    findings.extend(kerberos_problem(&loaded.config));
    findings.extend(security(&loaded.config));
    ConfigFindings { findings, config: Some(loaded.config) }
}

/// Checks the keytabs, and that the KDC issues tickets for the connections to other nodes.
fn kerberos_problem(config: &BrokerConfig) -> Option<Finding> {
    let identities = config.sasl.to_brokers.iter().chain(&config.sasl.to_controllers);
    let mut logins = identities.filter_map(|identity| identity.kerberos.as_deref());
    let message = match kerberos::check(&config.sasl) {
        Err(error) => error.to_string(),
        Ok(()) => {
            let error = logins.try_for_each(kerberos::check_login).err()?;
            format!("this node cannot obtain a Kerberos ticket: {error}")
        }
    };
    Some(Finding::problem(Check::Config, message))
}

/// Checks the certificates, and repeats the node's startup warnings about passwords and permissions.
pub(super) fn security(config: &BrokerConfig) -> Vec<Finding> {
    let problem = |message| Finding::problem(Check::Certificates, message);
    let tls = match NodeTls::open(config) {
        Ok(tls) => tls,
        Err(error) => return vec![problem(error.to_string())],
    };
    let mut findings: Vec<Finding> =
        hostname_mismatches(config, &tls).into_iter().map(problem).collect();
    let warnings = access_warnings(config, &tls).into_iter();
    findings.extend(warnings.map(|warning| Finding::advice(Check::Config, warning)));
    let now = UnixTime::now();
    for (listener, seconds) in tls.crl_seconds_left(now) {
        if seconds < 0 {
            findings.push(problem(format!(
                "listener {listener}: A revocation list has expired, so the certificates of its CA are \
                 rejected. Update the file in barnabas.ssl.crl.location"
            )));
        }
    }
    for (listener, expiry) in tls.expiries() {
        if let Some(warning) = expiry.warning(now) {
            findings.push(problem(format!("listener {listener}: {warning}")));
        }
    }
    findings
}
