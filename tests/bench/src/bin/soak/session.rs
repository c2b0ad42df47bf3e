//! A client that sends each request to the node that serves it, and retries as Kafka's clients do.
//!
//! It uses the wire client, because the librdkafka of the tests has no TLS, share groups or streams groups.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use protocol_codec::codes::coordinator_type::{GROUP, TRANSACTION};
use protocol_codec::messages::metadata::MetadataRequestTopic;
use protocol_codec::messages::{Request, Response, find_coordinator, metadata};
use protocol_codec::{ErrorCode, StrBytes};
use tests::client::Client;
use tests::process::TEST_TIMEOUT;
use tests::secured::Access;

use crate::workload::{BACKOFF, Outcome};

/// It exceeds the longest pause of a node, so that no node runs an old request after its retry.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The node that must receive a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route<'a> {
    Any,
    /// The leader of this topic's partition 0.
    Leader(&'a str),
    Group(&'a str),
    Transaction(&'a str),
}

pub(crate) struct Session {
    /// The addresses of the nodes 1, 2 and so on.
    addresses: Vec<SocketAddr>,
    access: Option<Access>,
    client_id: String,
    connections: HashMap<usize, Client>,
    /// The latest route and the index of its node.
    resolved: Option<(String, usize)>,
    /// The index of the node for [`Route::Any`].
    any: usize,
}

impl Session {
    /// Creates a client that connects when it sends a request.
    pub(crate) fn new(bootstrap: &str, access: Option<Access>, client_id: &str) -> Self {
        let addresses: Vec<_> =
            bootstrap.split(',').map(|node| node.parse().expect("an address")).collect();
        let any = client_id.bytes().map(usize::from).sum::<usize>() % addresses.len();
        let client_id = client_id.to_owned();
        let connections = HashMap::new();
        Self { addresses, access, client_id, connections, resolved: None, any }
    }

    /// Returns the index of the node that sent the latest response.
    pub(crate) fn last_node(&self) -> usize {
        self.resolved.as_ref().expect("a request has succeeded").1
    }

    /// Sends a request until its response has no retriable error, and returns an error if it has another one.
    pub(crate) fn call<R: Request>(
        &mut self,
        route: Route<'_>,
        version: i16,
        request: &R,
    ) -> Outcome<R::Response> {
        self.call_allowing(route, version, request, &[])
    }

    /// Like [`Session::call`], but also returns a response that has one of the `allowed` errors.
    ///
    /// # Panics
    /// If the errors are retriable for [`TEST_TIMEOUT`].
    pub(crate) fn call_allowing<R: Request>(
        &mut self,
        route: Route<'_>,
        version: i16,
        request: &R,
        allowed: &[ErrorCode],
    ) -> Outcome<R::Response> {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            match self.call_once(route, version, request, allowed) {
                Ok(response) => return Ok(response),
                Err(error) => {
                    let message = format!("{} to {route:?} failed with {}", R::NAME, error.name());
                    if !error.is_retriable() {
                        return Err(message);
                    }
                    assert!(Instant::now() < deadline, "{message} for {TEST_TIMEOUT:?}");
                }
            }
            std::thread::sleep(BACKOFF);
        }
    }

    /// Sends a request without retrying it. A failed connection yields `NETWORK_EXCEPTION`.
    pub(crate) fn call_once<R: Request>(
        &mut self,
        route: Route<'_>,
        version: i16,
        request: &R,
        allowed: &[ErrorCode],
    ) -> Result<R::Response, ErrorCode> {
        let key = format!("{route:?}");
        let node = match self.resolved.take() {
            Some((resolved, node)) if resolved == key => node,
            _ => self.resolve(route)?,
        };
        let response = self.exchange(node, version, request, allowed)?;
        self.resolved = Some((key, node));
        Ok(response)
    }

    fn resolve(&mut self, route: Route<'_>) -> Result<usize, ErrorCode> {
        let id = match route {
            Route::Any => return Ok(self.any),
            Route::Leader(topic) => {
                let response = self.exchange(self.any, 12, &metadata_request(topic), &[])?;
                let mut partitions = response.topics[0].partitions.iter();
                partitions.find(|it| it.partition_index == 0).map_or(-1, |it| it.leader_id)
            }
            Route::Group(group) => self.find_coordinator(GROUP, group.into())?,
            Route::Transaction(id) => self.find_coordinator(TRANSACTION, id.into())?,
        };
        usize::try_from(id - 1).map_err(|_| ErrorCode::LeaderNotAvailable)
    }

    fn find_coordinator(&mut self, key_type: i8, key: StrBytes) -> Result<i32, ErrorCode> {
        let coordinator_keys = vec![key];
        let request =
            find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
        Ok(self.exchange(self.any, 4, &request, &[])?.coordinators[0].node_id)
    }

    fn exchange<R: Request>(
        &mut self,
        node: usize,
        version: i16,
        request: &R,
        allowed: &[ErrorCode],
    ) -> Result<R::Response, ErrorCode> {
        let response = self.connection(node).and_then(|client| {
            client.try_send(version, request, |_| {}).ok()?;
            client.receive::<R>(version)
        });
        let Some(response) = response else {
            self.connections.remove(&node);
            self.any = (node + 1) % self.addresses.len();
            return Err(ErrorCode::NetworkException);
        };
        let error = ErrorCode::from_code(response.first_error_code()).expect("a known error code");
        if error.is_none() || allowed.contains(&error) { Ok(response) } else { Err(error) }
    }

    fn connection(&mut self, node: usize) -> Option<&mut Client> {
        match self.connections.entry(node) {
            Entry::Occupied(entry) => Some(entry.into_mut()),
            Entry::Vacant(entry) => {
                let address = &self.addresses[node];
                let access = self.access.as_ref();
                let client = Client::try_connect(address, access, REQUEST_TIMEOUT).ok()?;
                Some(entry.insert(client.named(&self.client_id)))
            }
        }
    }
}

pub(crate) fn metadata_request(topic: &str) -> metadata::Request {
    let topic = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    let topics = Some(vec![topic]);
    metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() }
}

/// Calls `attempt` until it returns a value or an error.
///
/// # Panics
/// After [`TEST_TIMEOUT`]. `condition` describes the awaited state in the message.
pub(crate) fn poll<T>(
    condition: &str,
    mut attempt: impl FnMut() -> Outcome<Option<T>>,
) -> Outcome<T> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(value) = attempt()? {
            return Ok(value);
        }
        assert!(Instant::now() < deadline, "{condition}: not within {TEST_TIMEOUT:?}");
        std::thread::sleep(BACKOFF);
    }
}
