//! Detects other protocols on a Kafka port from the first four bytes.
//!
//! Read as a length, the first bytes from a TLS client or a browser give a huge frame size. Kafka reports this as
//! "Invalid receive (size = 369295616 ...)", which few users understand.

/// A protocol that the listener does not expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Foreign {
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
pub const HTTP_ANSWER: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
Content-Length: 49\r\nConnection: close\r\n\r\nThis port speaks the Kafka protocol, not HTTP/1.\n";

/// Detects another protocol from the first four bytes that a client sends.
pub fn recognise(first: [u8; 4]) -> Option<Foreign> {
    match &first {
        [0x16, 0x03, 0..=4, _] => Some(Foreign::Tls),
        b"GET " | b"POST" | b"HEAD" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => {
            Some(Foreign::Http)
        }
        b"PROX" | [0x0d, 0x0a, 0x0d, 0x0a] => Some(Foreign::Proxy),
        _ => None,
    }
}

/// Returns the name of the protocol if the first four bytes from a server show that it is not a Kafka broker.
pub fn server(first: [u8; 4]) -> Option<&'static str> {
    match &first {
        b"HTTP" => Some("HTTP"),
        b"SSH-" => Some("SSH"),
        // A TLS alert in response to a plaintext request.
        [0x15, 0x03, 0..=4, _] => Some("TLS"),
        _ => None,
    }
}

/// Detects another protocol from the first bytes (at least one) on a TLS listener.
pub fn instead_of_tls(first: &[u8]) -> Option<Foreign> {
    match first {
        [0x16, ..] => None,
        // A request length. No client's first request is 16 MiB or larger.
        [0, ..] => Some(Foreign::Plaintext),
        _ => Some(
            first.first_chunk().and_then(|first| recognise(*first)).unwrap_or(Foreign::Unknown),
        ),
    }
}

impl Foreign {
    /// Describes the problem and its fix for the operator.
    pub fn advice(self) -> &'static str {
        match self {
            Foreign::Tls => {
                "a TLS client connected to a listener without TLS: set \
                 security.protocol=PLAINTEXT or SASL_PLAINTEXT on the client"
            }
            Foreign::Plaintext => {
                "a client without TLS connected to a TLS listener: set security.protocol=SSL or \
                 SASL_SSL on the client"
            }
            Foreign::Http => "an HTTP client on a Kafka port",
            Foreign::Proxy => {
                "a PROXY protocol header is not supported: disable it in the load balancer"
            }
            Foreign::Unknown => "a client sent non-TLS data to a TLS listener",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_bytes() {
        assert_eq!(recognise([0x16, 3, 1, 2]), Some(Foreign::Tls));
        assert_eq!(recognise(*b"GET "), Some(Foreign::Http));
        assert_eq!(recognise(*b"PROX"), Some(Foreign::Proxy));
        // An ordinary request of 35 bytes, and the largest legal one.
        assert_eq!(recognise(35_u32.to_be_bytes()), None);
        assert_eq!(recognise((100_u32 << 20).to_be_bytes()), None);
        assert_eq!(server(*b"HTTP"), Some("HTTP"));
        assert_eq!(server(35_u32.to_be_bytes()), None);
    }

    #[test]
    fn first_bytes_where_tls_was_to_come() {
        for (first, said) in [
            (&[0x16, 3, 1, 2][..], None),
            (&[0x16], None),
            (&[0, 0, 0, 35], Some(Foreign::Plaintext)),
            (b"GET / HTTP/1.1", Some(Foreign::Http)),
            (b"G", Some(Foreign::Unknown)),
        ] {
            assert_eq!(instead_of_tls(first), said, "{first:?}");
        }
    }

    #[test]
    fn the_http_answer_has_the_length_it_says() {
        let text = std::str::from_utf8(HTTP_ANSWER).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{}", body.len());
    }
}
