//! What a node says at `/metrics`.

use std::io::{Read, Write};
use std::net::TcpStream;

/// All metrics of a node whose `barnabas.http.listeners` has this address.
///
/// # Panics
/// When nobody answers there.
#[must_use]
pub fn scrape(address: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the listener is open");
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        .expect("failed to send the request");
    let mut said = String::new();
    stream.read_to_string(&mut said).expect("failed to read the response");
    said
}

/// The value of a sample, named with its labels as it is written.
#[must_use]
pub fn value(text: &str, sample: &str) -> Option<f64> {
    let value = |line: &str| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok();
    text.lines().find_map(value)
}
