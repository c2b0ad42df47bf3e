//! The sender of an HTTP request, who may be behind a reverse proxy.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{FromRef, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use broker_data_plane::broker::Broker;
use broker_http::{ConnectionAddrs, Peer};
use controller::acl::HostPattern;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// A client that may not have authenticated.
pub(super) struct Caller {
    pub(super) addrs: ConnectionAddrs,
    /// Empty behind a proxy, whose certificate is not that of the user.
    pub(super) peer: Arc<Peer>,
    headers: HeaderMap,
    address: IpAddr,
}

impl Caller {
    /// Returns the address of the client, as far as trusted proxies report it.
    pub(super) fn address(&self) -> IpAddr {
        self.address
    }

    pub(super) fn cookie(&self, name: &str) -> Option<&str> {
        items(&self.headers, "cookie", b';')
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns the value of the `Authorization` header.
    pub(super) fn authorization(&self) -> Option<&[u8]> {
        self.headers.get("authorization").map(HeaderValue::as_bytes)
    }

    /// Returns whether the browser uses HTTPS. A forged header only restricts the sender's own cookie.
    pub(super) fn is_secure(&self) -> bool {
        let is_https = |name| {
            items(&self.headers, name, b',').next().is_some_and(|it| it.starts_with("https"))
        };
        self.addrs.is_encrypted || is_https("x-forwarded-proto") || is_https("origin")
    }
}

/// Returns whether an HTTP proxy has sent a request. Some proxies add no header by default.
fn is_forwarded(sender: IpAddr, headers: &HeaderMap, proxies: &[HostPattern]) -> bool {
    let names = [FORWARDED_FOR, "x-forwarded-proto", "x-real-ip", "forwarded", "via"];
    names.into_iter().any(|name| headers.contains_key(name))
        || proxies.iter().any(|proxy| proxy.contains(sender))
}

/// Splits all headers with this name. An item that is not UTF-8 is empty, so that it cannot hide the others.
fn items<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
    separator: u8,
) -> impl DoubleEndedIterator<Item = &'a str> {
    let values = headers.get_all(name).into_iter();
    let parts =
        values.flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator));
    parts.map(|part| str::from_utf8(part).unwrap_or_default().trim())
}

/// Each proxy appends the address of its peer, so the entries before the last untrusted one may be forged.
fn client_address(mut address: IpAddr, headers: &HeaderMap, proxies: &[HostPattern]) -> IpAddr {
    for hop in items(headers, FORWARDED_FOR, b',').rev() {
        match hop.parse::<IpAddr>().or_else(|_| hop.parse::<SocketAddr>().map(|it| it.ip())) {
            Ok(hop) if proxies.iter().any(|proxy| proxy.contains(address)) => {
                address = hop.to_canonical()
            }
            _ => break,
        }
    }
    address
}

impl<S> FromRequestParts<S> for Caller
where
    Arc<Broker>: FromRef<S>,
    S: Send + Sync,
{
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, StatusCode> {
        let addrs = ConnectionAddrs::from_request_parts(parts, state).await?;
        let peer = parts
            .extensions
            .get::<Arc<Peer>>()
            .cloned()
            .ok_or(StatusCode::INTERNAL_SERVER_ERROR)?;
        let config = Arc::<Broker>::from_ref(state).config();
        let sender = addrs.peer.ip().to_canonical();
        let proxies = &config.http.trusted_proxies;
        let peer =
            if is_forwarded(sender, &parts.headers, proxies) { Arc::default() } else { peer };
        let address = client_address(sender, &parts.headers, proxies);
        Ok(Self { addrs, peer, headers: parts.headers.clone(), address })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trusted_proxy_is_recognized_without_headers() {
        let proxies = [HostPattern::new("10.0.0.0/8")];
        let check = |peer: &str| is_forwarded(peer.parse().unwrap(), &HeaderMap::new(), &proxies);
        assert_eq!(["10.0.0.1", "192.0.2.1"].map(check), [true, false]);
    }

    #[test]
    fn only_trusted_proxies_name_the_client() {
        for (peer, header, expected) in [
            ("192.0.2.1", "192.0.2.2", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.9, 192.0.2.2, 10.0.0.2", "192.0.2.2"),
            ("10.0.0.1", "é, 192.0.2.2:4000", "192.0.2.2"),
            ("10.0.0.1", "192.0.2.9, unknown", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(FORWARDED_FOR, HeaderValue::from_bytes(header.as_bytes()).unwrap());
            let found =
                client_address(peer.parse().unwrap(), &headers, &[HostPattern::new("10.0.0.0/8")]);
            assert_eq!(found.to_string(), expected, "{header}");
        }
    }
}
