//! A minimal Kafka client. It never retries, so a workload knows the outcome of each request.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{Request, find_coordinator};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::damage;
use super::plan::{BROKER_PORT, CONTROLLER_PORT};
use super::random::millis;
use super::report::fail;
use super::world::World;
use crate::kernel::{self, MachineId};

pub(super) const CLIENT_ID: &str = "simulation";

/// The key types of FindCoordinator.
pub(super) const GROUP: i8 = 0;
pub(super) const TRANSACTION: i8 = 1;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Client {
    /// A request that times out closes its connection, but may still arrive and take effect.
    pub(super) timeout: Duration,
    port: u16,
    connections: BTreeMap<MachineId, BufReader<TcpStream>>,
}

impl Client {
    pub(super) fn new(timeout_ms: u64) -> Self {
        let timeout = Duration::from_millis(timeout_ms);
        Self { timeout, port: BROKER_PORT, connections: BTreeMap::new() }
    }

    /// Creates a client of the controller listeners.
    pub(super) fn for_controllers(timeout_ms: u64) -> Self {
        Self { port: CONTROLLER_PORT, ..Self::new(timeout_ms) }
    }

    /// Sends a request. After an error, it is unknown whether the request takes effect.
    pub(super) async fn call<R: Request>(
        &mut self,
        broker: MachineId,
        version: i16,
        request: &R,
    ) -> Result<R::Response, String> {
        let response = self.pipeline(broker, version, &[request]).await.pop();
        response.ok_or_else(|| format!("broker {broker} does not respond to {:?}", R::KEY))
    }

    /// Sends requests without waiting in between. Returns the responses that arrive in time.
    pub(super) async fn pipeline<R: Request>(
        &mut self,
        broker: MachineId,
        version: i16,
        requests: &[&R],
    ) -> Vec<R::Response> {
        let encode = |request: &&R| {
            broker_client::encode(version, 0, CLIENT_ID, *request).expect("the request is valid")
        };
        let requests = requests.iter().map(encode).collect();
        let mut responses = Vec::new();
        _ = timeout(self.timeout, self.exchange(broker, requests, &mut responses)).await;
        if responses.iter().any(|it| damage::has_corrupt_batch(it)) {
            fail(format!("broker {broker} has returned damaged bytes in response to {:?}", R::KEY));
        }
        let decode =
            |frame| broker_client::decode::<R>(version, frame).expect("the response is valid");
        responses.into_iter().map(decode).collect()
    }

    async fn exchange(
        &mut self,
        broker: MachineId,
        requests: Vec<Bytes>,
        responses: &mut Vec<Bytes>,
    ) -> io::Result<()> {
        let connect = TcpStream::connect((kernel::address(broker), self.port));
        let mut stream = match self.connections.remove(&broker) {
            Some(stream) => stream,
            None => BufReader::new(timeout(CONNECT_TIMEOUT, connect).await??),
        };
        stream.write_all(&requests.concat()).await?;
        while responses.len() < requests.len() {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            responses.push(frame.into());
        }
        self.connections.insert(broker, stream);
        Ok(())
    }

    /// Looks up a coordinator on a random broker.
    pub(super) async fn find_coordinator(
        &mut self,
        world: &World,
        key_type: i8,
        key: &str,
    ) -> Result<MachineId, String> {
        let request = find_coordinator::Request {
            key_type,
            coordinator_keys: vec![key.into()],
            ..Default::default()
        };
        let response = self.call(world.any_broker(), 6, &request).await?;
        let found = &response.coordinators[0];
        succeeded("FindCoordinator", found.error_code).map(|()| found.node_id)
    }
}

pub(super) fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("Kafka defines the error code")
}

/// Converts an error code to a message about `operation`.
pub(super) fn succeeded(operation: &str, code: i16) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("{operation} fails with {}", error_code(code))) }
}

/// Waits before a retry.
pub(super) async fn backoff() {
    sleep(millis(100..=1_200)).await;
}
