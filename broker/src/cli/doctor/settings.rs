//! Checks a node's config file for errors, ineffective configs and unusable certificates.

use std::path::PathBuf;

use broker_config::{BrokerConfig, Sources, judge};
use broker_security::advice::strange_hosts;
use broker_security::tls::NodeTls;
use rustls_pki_types::UnixTime;

use super::finding::{Check, Finding};

#[derive(Debug, Default)]
pub(super) struct Judged {
    pub(super) findings: Vec<Finding>,
    /// The node's log directories. Empty if the config is invalid.
    pub(super) log_dirs: Vec<PathBuf>,
}

pub(super) fn look(file: PathBuf, environment: Vec<(String, String)>) -> Judged {
    let sources = Sources { file: Some(file), environment, ..Sources::default() };
    let judgement = judge(&sources);
    let errors =
        judgement.errors.iter().map(|one| Finding::problem(Check::Settings, one.to_string()));
    let warnings = judgement.warnings.into_iter().map(|one| Finding::advice(Check::Settings, one));
    let mut findings: Vec<Finding> = errors.chain(warnings).collect();
    // The errors of an invalid config are already in `findings`.
    let Ok(loaded) = BrokerConfig::load(&sources) else {
        return Judged { findings, ..Judged::default() };
    };
    findings.extend(certificates(&loaded.config));
    Judged { findings, log_dirs: loaded.config.storage.log_dirs }
}

fn certificates(config: &BrokerConfig) -> Vec<Finding> {
    let problem = |message| Finding::problem(Check::Certificates, message);
    let tls = match NodeTls::open(config) {
        Ok(tls) => tls,
        Err(error) => return vec![problem(error.to_string())],
    };
    let mut found: Vec<Finding> = strange_hosts(config, &tls).into_iter().map(problem).collect();
    let now = UnixTime::now();
    for (listener, expiry) in tls.expiries() {
        if let Some(said) = expiry.warning(now) {
            found.push(problem(format!("listener {listener}: {said}")));
        }
    }
    found
}
