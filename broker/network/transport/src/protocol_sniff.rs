//! Detects other protocols on a Kafka port from the first four bytes.
//!
//! Read as a length, the first bytes from a TLS client or a browser give a huge frame size. Kafka reports this as
//! "Invalid receive (size = 369295616 ...)", which few users understand.

/// A protocol that the listener does not expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongProtocol {
    /// A TLS ClientHello: record type 22, version 3.x.
    Tls,
    /// An HTTP request.
    Http,
    /// A load balancer's PROXY header, version 1 or 2.
    Proxy,
    /// The Kafka protocol without TLS, on a TLS listener.
    Plaintext,
    /// Anything else that is not TLS, on a TLS listener.
    Unknown,
}

/// The response to an HTTP request on a Kafka port.
pub const HTTP_RESPONSE: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
Content-Length: 49\r\nConnection: close\r\n\r\nThis port speaks the Kafka protocol, not HTTP/1.\n";

/// Detects another protocol from the first four bytes that a client sends.
pub fn detect(first: [u8; 4]) -> Option<WrongProtocol> {
    match &first {
        [0x16, 0x03, 0..=4, _] => Some(WrongProtocol::Tls),
        b"GET " | b"POST" | b"HEAD" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => {
            Some(WrongProtocol::Http)
        }
        b"PROX" | [0x0d, 0x0a, 0x0d, 0x0a] => Some(WrongProtocol::Proxy),
        _ => None,
    }
}

/// Returns the name of the protocol if the first four bytes from a server show that it is not a Kafka broker.
pub fn detect_server(first: [u8; 4]) -> Option<&'static str> {
    match &first {
        b"HTTP" => Some("HTTP"),
        b"SSH-" => Some("SSH"),
        // A TLS alert in response to a plaintext request.
        [0x15, 0x03, 0..=4, _] => Some("TLS"),
        _ => None,
    }
}

/// Detects another protocol from the first bytes (at least one) on a TLS listener.
pub fn detect_non_tls(first: &[u8]) -> Option<WrongProtocol> {
    match first {
        [0x16, ..] => None,
        // A request length. No client's first request is 16 MiB or larger.
        [0, ..] => Some(WrongProtocol::Plaintext),
        _ => Some(
            first.first_chunk().and_then(|first| detect(*first)).unwrap_or(WrongProtocol::Unknown),
        ),
    }
}

impl WrongProtocol {
    /// Describes the problem and its fix for the operator.
    pub fn advice(self) -> &'static str {
        match self {
            WrongProtocol::Tls => {
                "a TLS client connected to a listener without TLS: set \
                 security.protocol=PLAINTEXT or SASL_PLAINTEXT on the client"
            }
            WrongProtocol::Plaintext => {
                "a client without TLS connected to a TLS listener: set security.protocol=SSL or \
                 SASL_SSL on the client"
            }
            WrongProtocol::Http => "an HTTP client on a Kafka port",
            WrongProtocol::Proxy => {
                "a PROXY protocol header is not supported: disable it in the load balancer"
            }
            WrongProtocol::Unknown => "a client sent non-TLS data to a TLS listener",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_other_protocols() {
        assert_eq!(detect([0x16, 3, 1, 2]), Some(WrongProtocol::Tls));
        assert_eq!(detect(*b"GET "), Some(WrongProtocol::Http));
        assert_eq!(detect(*b"PROX"), Some(WrongProtocol::Proxy));
        // An ordinary request of 35 bytes, and the largest legal one.
        assert_eq!(detect(35_u32.to_be_bytes()), None);
        assert_eq!(detect((100_u32 << 20).to_be_bytes()), None);
        assert_eq!(detect_server(*b"HTTP"), Some("HTTP"));
        assert_eq!(detect_server(35_u32.to_be_bytes()), None);
    }

    #[test]
    fn detects_non_tls_on_tls_listener() {
        for (first, expected) in [
            (&[0x16, 3, 1, 2][..], None),
            (&[0x16], None),
            (&[0, 0, 0, 35], Some(WrongProtocol::Plaintext)),
            (b"GET / HTTP/1.1", Some(WrongProtocol::Http)),
            (b"G", Some(WrongProtocol::Unknown)),
        ] {
            assert_eq!(detect_non_tls(first), expected, "{first:?}");
        }
    }

    #[test]
    fn http_response_has_correct_content_length() {
        let text = std::str::from_utf8(HTTP_RESPONSE).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{}", body.len());
    }
}
