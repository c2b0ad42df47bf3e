//! The clients of the web console, the metrics endpoint and the schema registry. They use the nodes in turn.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tests::process::TEST_TIMEOUT;
use tests::registry::avro_record;
use tests::secured::password;

use crate::deployment::Endpoints;
use crate::workload::{Outcome, Workload};

/// The routes of the console that a browser requests. Their number is not a multiple of the number of nodes.
const PAGES: [&str; 16] = [
    "overview",
    "cluster",
    "load",
    "clients",
    "doctor",
    "tiered-storage",
    "mirrors",
    "topics",
    "topics/validated/records",
    "topics/delayed/schedule",
    "groups",
    "group?group=consumer",
    "transactions",
    "reassignments",
    "subjects",
    "users",
];

pub(crate) fn workloads(endpoints: &Endpoints) -> Vec<Workload<'_>> {
    let browse = |number: u64| {
        let path = format!("/api/{}", PAGES[number as usize % PAGES.len()]);
        with_login(endpoints, number, |console| console.send("GET", &path, "").map(drop))
    };
    let scrape = |number: u64| {
        Http::as_admin(in_turn(&endpoints.consoles, number)).send("GET", "/metrics", "").map(drop)
    };
    let mut subjects = Vec::new();
    let register = move |number: u64| {
        let registry = Http::as_admin(in_turn(&endpoints.registries, number));
        let subject = format!("/subjects/subject-{number}");
        let schema = avro_record(&format!("field{number}"));
        let outcome = registry.post(&format!("{subject}/versions"), &schema);
        // Subjects do not expire, so a deletion is repeated after an error.
        subjects.push(subject);
        subjects.retain(|subject| {
            [subject, &format!("{subject}?permanent=true")].into_iter().any(|path| {
                registry.send("DELETE", path, "").is_err_and(|error| !error.contains("status 404"))
            })
        });
        assert!(subjects.len() < 100, "these subjects cannot be deleted: {subjects:?}");
        outcome
    };
    vec![
        Workload::new("console", 3000, browse),
        Workload::new("metrics", 5000, scrape),
        Workload::new("schemas", 3000, register),
    ]
}

fn in_turn(addresses: &[String], number: u64) -> &str {
    &addresses[number as usize % addresses.len()]
}

/// Logs in to the console of the node whose turn it is, sends requests, and logs out.
pub(crate) fn with_login(
    endpoints: &Endpoints,
    turn: u64,
    requests: impl FnOnce(&Http<'_>) -> Outcome,
) -> Outcome {
    let mut http = Http { address: in_turn(&endpoints.consoles, turn), header: String::new() };
    let login = json!({"user": "admin", "password": password("admin")});
    let response = http.send("POST", "/api/login", &login.to_string())?;
    let cookie = response.lines().find_map(|line| line.strip_prefix("set-cookie: "));
    let cookie = cookie.and_then(|text| text.split(';').next()).expect("a session cookie");
    http.header = format!("Cookie: {cookie}\r\n");
    requests(&http).and(http.post("/api/logout", &Value::Null))
}

/// An HTTP client that opens a connection for each request.
pub(crate) struct Http<'a> {
    address: &'a str,
    /// The header line with the credentials.
    header: String,
}

impl<'a> Http<'a> {
    fn as_admin(address: &'a str) -> Self {
        let credentials = BASE64_STANDARD.encode(format!("admin:{}", password("admin")));
        Self { address, header: format!("Authorization: Basic {credentials}\r\n") }
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Outcome {
        self.send("POST", path, &body.to_string()).map(drop)
    }

    /// Returns the response with its headers, or an error unless its status is 200.
    fn send(&self, method: &str, path: &str, body: &str) -> Outcome<String> {
        let Self { address, header } = self;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\n{header}Connection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = exchange(address, &request)
            .map_err(|error| format!("{method} {path} failed: {error}"))?;
        match response.split(' ').nth(1).unwrap_or("none") {
            "200" => Ok(response),
            status => {
                let body = response.split_once("\r\n\r\n").unwrap_or_default().1;
                Err(format!("{method} {path} returned status {status}: {}", body.trim()))
            }
        }
    }
}

fn exchange(address: &str, request: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    let mut response = String::new();
    stream.set_read_timeout(Some(TEST_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    stream.read_to_string(&mut response)?;
    Ok(response)
}
