//! The connection options and client properties that the Kafka tools share.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use clap::Args;
use node_common::address::Address;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::cli::access::ClientAccess;
use crate::cli::failure::Failure;
use crate::cli::runtime::Runtime;
use crate::cli::session::client_config;

/// How long Kafka's tools wait for a broker and for a response. Compose services that create topics rely on it, because
/// they start at the same time as the broker.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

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
        self.bootstrap.run_within(timeout, &properties, work)
    }
}

impl BootstrapArgs {
    /// Waits for a broker and then runs `work` with these client properties.
    pub(super) fn run<T>(
        &self,
        properties: &ClientProperties,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_within(DEFAULT_TIMEOUT, properties, work)
    }

    fn run_within<T>(
        &self,
        timeout: Duration,
        properties: &ClientProperties,
        work: impl AsyncFnOnce(Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let seeds = self.seeds(properties)?;
        let runtime = Runtime::threaded()?;
        let cluster = runtime.block_on(connect(&seeds, timeout))?;
        runtime.block_on(work(cluster))
    }

    fn seeds(&self, properties: &ClientProperties) -> Result<Vec<Seed>, Failure> {
        let access = properties.access()?;
        let seed = |text: &String| {
            let address =
                text.parse::<Address>().map_err(|error| Failure::usage(error.to_string()))?;
            Ok(Seed { address, security: access.clone().security() })
        };
        self.bootstrap_server.iter().map(seed).collect()
    }
}

async fn connect(seeds: &[Seed], timeout: Duration) -> Result<Cluster, ClusterError> {
    let config = client_config(timeout);
    let deadline = Instant::now() + timeout;
    let mut is_listening = false;
    loop {
        let failures = match Cluster::connect(seeds, Route::Advertised, config.clone()).await {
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

    pub(super) fn access(&self) -> Result<ClientAccess, Failure> {
        ClientAccess::from_properties(&self.0).map_err(Failure::new)
    }
}
