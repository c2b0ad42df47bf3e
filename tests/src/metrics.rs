//! Scrapes a node's `/metrics` endpoint.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// Returns all metrics from this `barnabas.http.listeners` address.
///
/// # Panics
/// If the request fails.
#[must_use]
pub fn scrape(address: &str) -> String {
    get(address, "")
}

/// Returns the whole response to a scrape with a password.
///
/// # Panics
/// If the request fails.
#[must_use]
pub fn scrape_as(address: &str, user: &str, password: &str) -> String {
    let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
    get(address, &format!("Authorization: Basic {credentials}\r\n"))
}

fn get(address: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the listener is open");
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: x\r\n{headers}Connection: close\r\n\r\n")
        .expect("failed to send the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("failed to read the response");
    response
}

/// Returns the value of a sample, given its name and labels exactly as they appear in the text.
#[must_use]
pub fn value(text: &str, sample: &str) -> Option<f64> {
    let value = |line: &str| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok();
    text.lines().find_map(value)
}
