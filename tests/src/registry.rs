//! An HTTP client for the schema registry, and nodes that serve it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::barnabas::Node;
use crate::cluster::{Cluster, NODES, wait_until};
use crate::ports::free_port;
use crate::process::TEST_TIMEOUT;
use crate::secured::password;

/// The broker key that enables the registry.
pub const LISTENERS_KEY: &str = "barnabas.registry.listeners";

/// The topic that stores the schemas.
pub const TOPIC: &str = "_schemas";

/// The media type of requests and responses.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The address of one node's registry, and the credentials to send to it.
#[derive(Clone, Debug)]
pub struct Registry {
    address: String,
    /// Additional header lines.
    headers: String,
}

/// An HTTP connection that stays open between requests.
#[derive(Debug)]
pub struct Connection {
    stream: BufReader<TcpStream>,
    registry: Registry,
}

/// An HTTP response.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub content_type: String,
    pub body: String,
}

impl Registry {
    /// Returns a client without credentials for the listener at `host:port`.
    #[must_use]
    pub fn at(address: &str) -> Self {
        Self { address: address.to_owned(), headers: String::new() }
    }

    /// Enables the registry on a free port for the node's next startup.
    #[must_use]
    pub fn on(node: &mut Node) -> Self {
        let registry = Self::at(&format!("127.0.0.1:{}", free_port()));
        node.set(LISTENERS_KEY, &registry.url());
        registry
    }

    /// Like [`Registry::on`], for each of [`NODES`].
    #[must_use]
    pub fn on_cluster(cluster: &mut Cluster) -> [Self; 3] {
        NODES.map(|id| {
            let registry = Self::at(&format!("127.0.0.1:{}", free_port()));
            cluster.configure(id, LISTENERS_KEY, &registry.url());
            registry
        })
    }

    /// Returns a client that authenticates as one of [`crate::secured::USERS`].
    #[must_use]
    pub fn as_user(&self, user: &str) -> Self {
        let credentials = BASE64_STANDARD.encode(format!("{user}:{}", password(user)));
        self.with_authorization(&format!("Basic {credentials}"))
    }

    /// Returns a client that sends this `Authorization` header.
    #[must_use]
    pub fn with_authorization(&self, value: &str) -> Self {
        self.with_header("Authorization", value)
    }

    /// Returns a client that sends this header in place of its own.
    #[must_use]
    pub fn with_header(&self, name: &str, value: &str) -> Self {
        Self { headers: format!("{name}: {value}\r\n"), ..self.clone() }
    }

    /// Returns the value for a client's `schema.registry.url`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// The node is not listening.
    pub fn connect(&self) -> io::Result<Connection> {
        let stream = TcpStream::connect(&self.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TEST_TIMEOUT))?;
        Ok(Connection { stream: BufReader::new(stream), registry: self.clone() })
    }

    /// Sends a request once, on a new connection.
    ///
    /// # Errors
    /// The connection failed.
    pub fn try_send(&self, method: &str, path: &str, body: &str) -> io::Result<Response> {
        self.connect()?.send(method, path, body)
    }

    /// Sends a request until its status is below 500, as clients do while a node loads or a leader is elected.
    #[must_use]
    #[allow(clippy::print_stderr, reason = "the test harness shows it with a failure")]
    pub fn send(&self, method: &str, path: &str, body: &str) -> Response {
        let mut attempts = 0_u32;
        wait_until(&format!("{method} {path} has a status below 500"), || {
            attempts += 1;
            let result = self.try_send(method, path, body);
            if attempts % 1000 == 500 {
                eprintln!("{method} {path}: {result:?}");
            }
            result.ok().filter(|response| response.status < 500)
        })
    }

    #[must_use]
    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, "")
    }

    #[must_use]
    pub fn post(&self, path: &str, body: &Value) -> Response {
        self.send("POST", path, &body.to_string())
    }

    #[must_use]
    pub fn put(&self, path: &str, body: &Value) -> Response {
        self.send("PUT", path, &body.to_string())
    }

    #[must_use]
    pub fn delete(&self, path: &str) -> Response {
        self.send("DELETE", path, "")
    }

    /// Requests the registration of a [`schema`].
    #[must_use]
    pub fn try_register(&self, subject: &str, schema: &Value) -> Response {
        self.post(&format!("/subjects/{}/versions", escape(subject)), schema)
    }

    /// Registers a [`schema`] and returns its ID.
    #[track_caller]
    pub fn register(&self, subject: &str, schema: &Value) -> i32 {
        self.try_register(subject, schema).id()
    }
}

impl Connection {
    /// Sends a request and reads its response.
    ///
    /// # Errors
    /// The connection failed.
    pub fn send(&mut self, method: &str, path: &str, body: &str) -> io::Result<Response> {
        let Registry { address, headers } = &self.registry;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\n{headers}\
             Content-Type: {CONTENT_TYPE}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        // The server may respond to an oversized request without reading all of it.
        let sent = self.stream.get_mut().write_all(request.as_bytes());
        self.receive().map_err(|error| sent.err().unwrap_or(error))
    }

    fn receive(&mut self) -> io::Result<Response> {
        let mut lines = self.stream.by_ref().lines();
        let mut next = || lines.next().unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
        let status = next()?.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.ok_or(io::ErrorKind::InvalidData)?;
        let mut length = 0;
        let mut content_type = String::new();
        while let Some((name, value)) = next()?.split_once(": ") {
            if name.eq_ignore_ascii_case("content-length") {
                length = value.parse::<usize>().map_err(io::Error::other)?;
            } else if name.eq_ignore_ascii_case("content-type") {
                value.clone_into(&mut content_type);
            }
        }
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body)?;
        Ok(Response { status, content_type, body: String::from_utf8(body).expect("UTF-8") })
    }
}

impl Response {
    /// Asserts that the status is 200, and returns the body.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        serde_json::from_str(&self.body).expect("the body is JSON")
    }

    /// Asserts that the status is 200, and returns the field `id`.
    #[track_caller]
    #[must_use]
    pub fn id(&self) -> i32 {
        serde_json::from_value(self.ok()["id"].take()).expect("the body has an ID")
    }

    /// Asserts that the response is an error in the standard form, and returns its `error_code`.
    #[track_caller]
    #[must_use]
    pub fn error_code(&self) -> i64 {
        assert!(self.status >= 400 && self.content_type == CONTENT_TYPE, "{self:?}");
        let body: Value = serde_json::from_str(&self.body).expect("the body is JSON");
        assert!(body["message"].is_string(), "{self:?}");
        body["error_code"].as_i64().expect("the body has an error code")
    }
}

/// Returns the request body for a schema. `format` is `AVRO`, `PROTOBUF` or `JSON`.
#[must_use]
pub fn schema(format: &str, text: &str) -> Value {
    json!({"schemaType": format, "schema": text})
}

/// Returns the [`schema`] of an Avro record with one string field.
#[must_use]
pub fn avro_record(field: &str) -> Value {
    let fields = json!([{"name": field, "type": "string", "default": ""}]);
    schema("AVRO", &json!({"type": "record", "name": "Order", "fields": fields}).to_string())
}

/// Prefixes a payload with the magic byte and a schema ID.
#[must_use]
pub fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

/// Percent-encodes a subject for use in a path.
#[must_use]
pub fn escape(subject: &str) -> String {
    subject.replace('%', "%25").replace('/', "%2F").replace(':', "%3A")
}
