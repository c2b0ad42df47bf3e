//! Detects cross-site request forgery and DNS rebinding.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};
use broker_config::BrokerConfig;

/// Returns whether a browser sent the request. Browsers omit `Sec-Fetch-Site` over plain HTTP, and some let a page
/// replace `User-Agent`. A page can also change `Accept-Language`, but the Fetch API has no way to remove that header.
pub fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok());
    headers.contains_key(header::ACCEPT_LANGUAGE)
        || headers.contains_key("sec-fetch-site")
        // All browser engines include this word, whereas "Mozilla" would also match health checkers.
        || agent.is_some_and(|agent| agent.contains("Gecko"))
}

/// Returns the reason to reject a request, if there is one.
pub fn rejection(headers: &HeaderMap, config: &BrokerConfig) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host_header = text(header::HOST).unwrap_or_default();
    let host = without_port(host_header);
    if !is_own_host(host, config) {
        return Some(format!(
            "unknown host name {host:?}; if it refers to this node, add it to barnabas.http.names"
        ));
    }
    let is_same_origin = match text(header::HeaderName::from_static("sec-fetch-site")) {
        // A request from the console, the address bar or a bookmark.
        Some("same-origin" | "none") => true,
        // Allow links from other sites. Unlike a form that changes state, a link sends no `Origin`.
        Some(_) => {
            text(header::HeaderName::from_static("sec-fetch-mode")) == Some("navigate")
                && text(header::ORIGIN).is_none()
        }
        // Over plain HTTP, browsers omit `Sec-Fetch-Site` but send `Origin` with requests that change state.
        None => text(header::ORIGIN).is_none_or(|origin| {
            origin.split_once("://").is_some_and(|(_, authority)| authority == host_header)
        }),
    };
    (!is_same_origin).then(|| "cross-site requests are not allowed".to_owned())
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns whether `host` is an IP address or a name of this node. DNS rebinding needs a name the attacker owns.
fn is_own_host(host: &str, config: &BrokerConfig) -> bool {
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let advertised = config.listeners.advertised.iter().map(|endpoint| &endpoint.host);
    let listening =
        config.http.endpoints().chain(&config.registry.listeners).map(|endpoint| &endpoint.host);
    let mut names = config.http.names.iter().chain(advertised).chain(listening);
    is_address
        || host.eq_ignore_ascii_case("localhost")
        || names.any(|name| !host.is_empty() && name.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_config::Sources;

    fn rejected(headers: &[(&'static str, &'static str)]) -> Option<String> {
        let overrides = [
            "advertised.listeners=PLAINTEXT://kafka-1:9092",
            "barnabas.http.names=kafka.example.com",
        ];
        let overrides = overrides.map(str::to_owned).to_vec();
        let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        let headers = headers.iter().map(|(name, value)| {
            (header::HeaderName::from_static(name), header::HeaderValue::from_static(value))
        });
        rejection(&headers.collect(), &config.config)
    }

    #[test]
    fn rejects_unknown_host_names() {
        for own in [
            "localhost:9644",
            "127.0.0.1:9644",
            "[::1]:9644",
            "10.0.0.1",
            "kafka-1:9644",
            "Kafka.Example.com",
        ] {
            assert_eq!(rejected(&[("host", own)]), None, "{own}");
        }
        for foreign in ["evil.example:9644", "localhost.evil.example", "", ":9644"] {
            let reason = rejected(&[("host", foreign)]).unwrap_or_default();
            assert!(reason.contains("barnabas.http.names"), "{foreign}: {reason}");
        }
    }

    #[test]
    fn rejects_cross_site_requests() {
        const HOST: (&str, &str) = ("host", "localhost:9644");
        for ours in [
            ("sec-fetch-site", "same-origin"),
            ("sec-fetch-site", "none"),
            ("origin", "http://localhost:9644"),
        ] {
            assert_eq!(rejected(&[HOST, ours]), None, "{ours:?}");
        }
        for other in [
            ("sec-fetch-site", "cross-site"),
            // Browsers treat another port on the same host as same-site.
            ("sec-fetch-site", "same-site"),
            ("origin", "http://localhost:3000"),
            ("origin", "null"),
        ] {
            assert!(rejected(&[HOST, other]).is_some(), "{other:?}");
        }
        let link = [HOST, ("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
        assert_eq!(rejected(&link), None);
        let form = [HOST, link[1], link[2], ("origin", "http://evil.example")];
        assert!(rejected(&form).is_some());
    }
}
