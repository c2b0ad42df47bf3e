//! Reads the reverse proxies of the web console.

use controller::acl::HostPattern;

use super::Reader;
use crate::error::ConfigError;

const KEY: &str = "barnabas.http.trusted.proxies";

impl Reader<'_> {
    pub(super) fn trusted_proxies(&self) -> Result<Vec<HostPattern>, ConfigError> {
        let parse = |text: &String| match HostPattern::new(text) {
            HostPattern::Any | HostPattern::Invalid => {
                let reason = format!("{text:?} is not an IP address or a range such as 10.0.0.0/8");
                Err(ConfigError::rejected(KEY, self.layers.get(KEY), reason))
            }
            pattern => Ok(pattern),
        };
        self.list(KEY).unwrap_or_default().iter().map(parse).collect()
    }
}
