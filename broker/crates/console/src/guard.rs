//! Which browsers are answered: those that show this node's own page.
//!
//! Another site cannot read answers, but could have a visitor's browser send requests, or point a name of its own at
//! this address and pass for the page itself (DNS rebinding). So a request has to come from the page, by a name that
//! is this node's. Programs say neither where they come from nor need to.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use broker_config::BrokerConfig;
use broker_server::broker::Broker;

use super::error::ApiError;

/// The page has all that it needs from here, and nobody puts it into a frame.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
     img-src 'self' data:; connect-src 'self'; form-action 'none'; frame-ancestors 'none'; \
     base-uri 'none'";

pub(super) async fn guard(
    State(broker): State<Arc<Broker>>,
    request: Request,
    next: Next,
) -> Response {
    let refused = refusal(request.headers(), &broker.config());
    let mut response = match refused {
        Some(why) => ApiError::new(StatusCode::FORBIDDEN, why).into_response(),
        None => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, header::HeaderValue::from_static(value));
    }
    response
}

/// Why a request is not answered, if it is not.
fn refusal(headers: &HeaderMap, config: &BrokerConfig) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let reached_by = text(header::HOST).unwrap_or_default();
    let host = without_port(reached_by);
    if !is_own(host, config) {
        return Some(format!(
            "unknown host name {host:?}; if it refers to this node, add it to barnabas.http.names"
        ));
    }
    let is_ours = match text(header::HeaderName::from_static("sec-fetch-site")) {
        // What the page asks, and what somebody types or has bookmarked.
        Some("same-origin" | "none") => true,
        // Somebody has followed a link. A form that changes something names its origin, a link does not.
        Some(_) => {
            text(header::HeaderName::from_static("sec-fetch-mode")) == Some("navigate")
                && text(header::ORIGIN).is_none()
        }
        // Browsers do not say it to http://, but say the other when something is to change.
        None => text(header::ORIGIN)
            .is_none_or(|origin| origin.split_once("://").is_some_and(|(_, at)| at == reached_by)),
    };
    (!is_ours).then(|| "cross-site requests are not allowed".to_owned())
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whoever rebinds a name has one that the attacker owns: no address, and none of these.
fn is_own(host: &str, config: &BrokerConfig) -> bool {
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let advertised = config.listeners.advertised.iter().map(|endpoint| &endpoint.host);
    let listening = config.http.listeners.iter().map(|endpoint| &endpoint.host);
    let mut names = config.http.names.iter().chain(advertised).chain(listening);
    is_address
        || host.eq_ignore_ascii_case("localhost")
        || names.any(|name| !host.is_empty() && name.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_config::Sources;

    fn refused(headers: &[(&'static str, &'static str)]) -> Option<String> {
        let overrides = [
            "advertised.listeners=PLAINTEXT://kafka-1:9092",
            "barnabas.http.names=kafka.example.com",
        ];
        let overrides = overrides.map(str::to_owned).to_vec();
        let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        let headers = headers.iter().map(|(name, value)| {
            (header::HeaderName::from_static(name), header::HeaderValue::from_static(value))
        });
        refusal(&headers.collect(), &config.config)
    }

    #[test]
    fn only_own_names_are_answered() {
        for own in [
            "localhost:9644",
            "127.0.0.1:9644",
            "[::1]:9644",
            "10.0.0.1",
            "kafka-1:9644",
            "Kafka.Example.com",
        ] {
            assert_eq!(refused(&[("host", own)]), None, "{own}");
        }
        for strange in ["evil.example:9644", "localhost.evil.example", "", ":9644"] {
            let why = refused(&[("host", strange)]).unwrap_or_default();
            assert!(why.contains("barnabas.http.names"), "{strange}: {why}");
        }
    }

    #[test]
    fn other_sites_are_not_answered() {
        const HOST: (&str, &str) = ("host", "localhost:9644");
        for ours in [
            ("sec-fetch-site", "same-origin"),
            ("sec-fetch-site", "none"),
            ("origin", "http://localhost:9644"),
        ] {
            assert_eq!(refused(&[HOST, ours]), None, "{ours:?}");
        }
        for other in [
            ("sec-fetch-site", "cross-site"),
            // Another port of this machine is the same site to a browser.
            ("sec-fetch-site", "same-site"),
            ("origin", "http://localhost:3000"),
            ("origin", "null"),
        ] {
            assert!(refused(&[HOST, other]).is_some(), "{other:?}");
        }
        let link = [HOST, ("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
        assert_eq!(refused(&link), None);
        let form = [HOST, link[1], link[2], ("origin", "http://evil.example")];
        assert!(refused(&form).is_some());
    }
}
