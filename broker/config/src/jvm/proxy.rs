//! Java's HTTP proxy properties.

use super::{SystemProperties, matches_wildcard};
use crate::error::ConfigError;

/// The hosts that Java exempts unless `http.nonProxyHosts` is empty.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";

impl SystemProperties {
    /// Returns whether a proxy is set for HTTP or HTTPS.
    pub fn has_proxy(&self) -> bool {
        self.proxy_host("http").or(self.proxy_host("https")).is_some()
    }

    /// Returns the URL of the proxy for a request, or `None` for a direct connection. An IPv6 `host` has brackets.
    pub fn proxy_for(&self, scheme: &str, host: &str) -> Option<String> {
        let proxy = self.proxy_host(scheme)?;
        let exempt = match self.get("http.nonProxyHosts") {
            Some("") => String::new(),
            hosts => format!("{LOCAL_HOSTS}|{}", hosts.unwrap_or_default().to_ascii_lowercase()),
        };
        let host = host.to_ascii_lowercase();
        if exempt.split('|').any(|pattern| matches_wildcard(pattern.trim(), &host)) {
            return None;
        }
        // Java also uses the default if the port is not a number.
        let port =
            self.get(&format!("{scheme}.proxyPort")).and_then(|port| port.parse::<u16>().ok());
        let port = port.unwrap_or(if scheme == "https" { 443 } else { 80 });
        Some(if proxy.contains(':') {
            format!("http://[{proxy}]:{port}")
        } else {
            format!("http://{proxy}:{port}")
        })
    }

    fn proxy_host(&self, scheme: &str) -> Option<&str> {
        let host = self.get(&format!("{scheme}.proxyHost"))?;
        Some(host.trim_matches(['[', ']'])).filter(|host| !host.is_empty())
    }

    /// The HTTP client would bypass a proxy whose URL is invalid.
    pub(super) fn validate_proxies(&self) -> Result<(), ConfigError> {
        for scheme in ["http", "https"] {
            let Some(host) = self.proxy_host(scheme) else { continue };
            let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
            if !is_name && host.parse::<std::net::Ipv6Addr>().is_err() {
                let reason = "expected a host name or an IP address, without a scheme or a port";
                return Err(self.rejected(&format!("{scheme}.proxyHost"), reason));
            }
        }
        Ok(())
    }
}
