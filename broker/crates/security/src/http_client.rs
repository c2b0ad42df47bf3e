//! An HTTP client that uses the same crypto provider and trusted CAs as the rest of the broker.

use std::sync::Arc;
use std::time::Duration;

use broker_config::tls::StoreConfig;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::tls::{TlsSetupError, trusted_cas};

/// Returns a client for `url` that trusts the CAs in `truststore`, or the system CAs.
///
/// # Errors
/// The URL uses HTTPS and the CAs cannot be loaded.
pub fn agent(
    url: &str,
    truststore: Option<&StoreConfig>,
    timeout: Duration,
) -> Result<ureq::Agent, TlsSetupError> {
    let certificates: Vec<Certificate<'static>> = if url.starts_with("https:") {
        let roots = trusted_cas(truststore)?;
        roots.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
    } else {
        Vec::new()
    };
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .root_certs(RootCerts::new_with_certs(&certificates))
        .build();
    let config = ureq::Agent::config_builder().tls_config(tls).timeout_global(Some(timeout));
    Ok(ureq::Agent::new_with_config(config.build()))
}
