//! The connection options and client properties that the Kafka tools share.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use clap::Args;
use node_common::address::Address;
use protocol_codec::codes::endpoint;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::cli::access::ClientAccess;
use crate::cli::failure::Failure;
use crate::cli::runtime::Runtime;
use crate::cli::session::client_config;

/// How long Kafka's tools wait for a broker and for a response. Compose services that create topics rely on it, because
/// they start at the same time as the broker.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a tool waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// For the first broker to accept connections.
    pub(super) connect: Duration,
    /// For each response.
    pub(super) request: Duration,
}

impl From<Duration> for Timeouts {
    fn from(timeout: Duration) -> Self {
        Self { connect: timeout, request: timeout }
    }
}

/// The backoff between connection attempts.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct ConnectionArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Client properties file with security.protocol, sasl.* and ssl.*.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(super) struct BootstrapArgs {
    /// Brokers to connect to; the first that responds is used.
    #[arg(
        long,
        alias = "broker-list",
        required = true,
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    bootstrap_server: Vec<String>,
}

/// The connection options of the tools that can also connect to the controllers (KIP-919).
#[derive(Debug, Args)]
pub(super) struct AnyNodeArgs {
    /// Brokers to connect to; the first that responds is used.
    #[arg(
        long,
        alias = "broker-list",
        required_unless_present = "bootstrap_controller",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    bootstrap_server: Vec<String>,
    /// Controllers to connect to, instead of brokers.
    #[arg(
        long,
        conflicts_with = "bootstrap_server",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    bootstrap_controller: Vec<String>,
    /// Client properties file with security.protocol, sasl.* and ssl.*.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl AnyNodeArgs {
    pub(super) fn has_controllers(&self) -> bool {
        !self.bootstrap_controller.is_empty()
    }

    /// Returns the `endpoint_type` of DescribeCluster for these nodes.
    pub(super) fn endpoint_type(&self) -> i8 {
        if self.has_controllers() { endpoint::CONTROLLER } else { endpoint::BROKER }
    }

    /// Waits for a broker or a controller and then runs `work`.
    pub(super) fn run<T>(
        &self,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let properties = ClientProperties::read(self.command_config.as_deref(), &[])?;
        let (addresses, route) = match self.has_controllers() {
            true => (&self.bootstrap_controller, Route::Controllers),
            false => (&self.bootstrap_server, Route::Advertised),
        };
        run(&properties.seeds(addresses)?, route, DEFAULT_TIMEOUT.into(), work)
    }
}

impl ConnectionArgs {
    /// Waits for a broker and then runs `work`.
    pub(super) fn run<T>(
        &self,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_within(DEFAULT_TIMEOUT, work)
    }

    /// Like `run`, with a custom timeout.
    pub(super) fn run_within<T>(
        &self,
        timeout: Duration,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let properties = ClientProperties::read(self.command_config.as_deref(), &[])?;
        self.bootstrap.run_within(timeout.into(), &properties, work)
    }
}

impl BootstrapArgs {
    /// Waits for a broker and then runs `work` with these client properties.
    pub(super) fn run<T>(
        &self,
        properties: &ClientProperties,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_within(DEFAULT_TIMEOUT.into(), properties, work)
    }

    /// Like `run`, with custom timeouts.
    pub(super) fn run_within<T>(
        &self,
        timeouts: Timeouts,
        properties: &ClientProperties,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        run(&properties.seeds(&self.bootstrap_server)?, Route::Advertised, timeouts, work)
    }
}

fn run<T>(
    seeds: &[Seed],
    route: Route,
    timeouts: Timeouts,
    work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let runtime = Runtime::threaded()?;
    let cluster = runtime.block_on(connect(seeds, route, timeouts))?;
    runtime.block_on(work(cluster))
}

async fn connect(
    seeds: &[Seed],
    route: Route,
    timeouts: Timeouts,
) -> Result<Cluster, ClusterError> {
    let config = client_config(timeouts.request);
    let deadline = Instant::now() + timeouts.connect;
    let mut is_listening = false;
    loop {
        let failures = match Cluster::connect(seeds, route.clone(), config.clone()).await {
            Err(ClusterError::NoBrokerReachable(failures)) if Instant::now() < deadline => failures,
            connected => return connected,
        };
        let is_rejected =
            |(_, error): &(_, ClientError)| matches!(error, ClientError::Unreachable { .. });
        if is_listening && failures.iter().all(is_rejected) {
            // The port is open but the handshake fails, so retrying will not help.
            return Err(ClusterError::NoBrokerReachable(failures));
        }
        sleep(RETRY_BACKOFF).await;
        is_listening = is_any_port_open(seeds).await;
    }
}

async fn is_any_port_open(seeds: &[Seed]) -> bool {
    for Seed { address, .. } in seeds {
        if TcpStream::connect((&*address.host, address.port)).await.is_ok() {
            return true;
        }
    }
    false
}

/// Client properties from a file and the command line.
#[derive(Debug, Default)]
pub(super) struct ClientProperties(Vec<(String, String)>);

impl ClientProperties {
    /// Reads a properties file, followed by `key=value` overrides.
    pub(super) fn read(file: Option<&Path>, more: &[String]) -> Result<Self, Failure> {
        let mut all = match file {
            Some(file) => ClientAccess::properties(file).map_err(Failure::new)?,
            None => Vec::new(),
        };
        for text in more {
            let (key, value) = text.split_once('=').unwrap_or((text, ""));
            all.push((key.trim().to_owned(), value.to_owned()));
        }
        Ok(Self(all))
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value.trim())
    }

    /// Like `get`, without trimming whitespace.
    pub(super) fn exact(&self, key: &str) -> Option<&str> {
        self.0.iter().rev().find(|(name, _)| name == key).map(|(_, value)| &**value)
    }

    pub(super) fn is_true(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Parses bootstrap addresses. As in Kafka's clients, a prefix such as `PLAINTEXT://` has no effect.
    pub(super) fn seeds(&self, addresses: &[String]) -> Result<Vec<Seed>, Failure> {
        let access = ClientAccess::from_properties(&self.0).map_err(Failure::new)?;
        let seed = |text: &String| {
            let text = text.split_once("://").map_or(text.as_str(), |(_, address)| address).trim();
            let address =
                text.parse::<Address>().map_err(|error| Failure::usage(error.to_string()))?;
            Ok(Seed { address, security: access.clone().security() })
        };
        addresses.iter().map(seed).collect()
    }
}
