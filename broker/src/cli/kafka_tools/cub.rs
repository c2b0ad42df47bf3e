//! Emulates `cub kafka-ready` of Confluent's images, with which Compose services wait for their brokers.

use std::path::PathBuf;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use clap::{Args, Parser, Subcommand};
use tokio::time::{sleep, timeout};

use super::ToolOptions;
use super::nodes::{ClientProperties, RETRY_BACKOFF};
use crate::cli::failure::Failure;
use crate::cli::runtime::Runtime;
use crate::cli::session::client_config;

/// The timeout of one attempt, so that an unreachable address does not use up the whole wait.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Wait for a cluster (compatible with cub in Confluent's images).
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub(super) struct Cub {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Wait until the cluster has at least BROKERS brokers.
    KafkaReady(KafkaReadyArgs),
}

#[derive(Debug, Args)]
struct KafkaReadyArgs {
    /// The minimum number of brokers.
    brokers: usize,
    /// The timeout in seconds.
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    /// Brokers to connect to, as HOST:PORT or NAME://HOST:PORT.
    #[arg(
        short,
        long = "bootstrap_broker_list",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        required_unless_present = "zookeeper_connect"
    )]
    bootstrap: Vec<String>,
    /// Not supported, because brokers do not register in ZooKeeper.
    #[arg(short, long = "zookeeper_connect", hide = true)]
    zookeeper_connect: Option<String>,
    /// Client properties file with security.protocol, sasl.* and ssl.*.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Has no effect: it selects among the listeners that are registered in ZooKeeper.
    #[arg(short, long = "security-protocol", value_name = "PROTOCOL")]
    _security_protocol: Option<String>,
}

impl ToolOptions for Cub {
    fn run(self) -> Result<(), Failure> {
        let Action::KafkaReady(args) = self.action;
        if args.zookeeper_connect.is_some() {
            return Err(Failure::usage(
                "cub kafka-ready does not support -z, because Barnabas does not register in \
                 ZooKeeper; use -b HOST:PORT with the address of a broker",
            ));
        }
        let seeds = ClientProperties::read(args.config.as_deref(), &[])?.seeds(&args.bootstrap)?;
        let runtime = Runtime::current_thread()?;
        let result = runtime.block_on(args.wait(&seeds));
        // Do not wait for a DNS lookup that is still running.
        runtime.shutdown_background();
        result
    }
}

impl KafkaReadyArgs {
    /// Retries every error, because a starting container's name may not resolve and its published port may close
    /// connections.
    async fn wait(&self, seeds: &[Seed]) -> Result<(), Failure> {
        let mut last = "no broker responded".to_owned();
        let poll = async {
            loop {
                last = match count_brokers(seeds).await {
                    Ok(found) if found >= self.brokers => return,
                    Ok(found) => format!("found {found}"),
                    Err(error) => error.to_string(),
                };
                sleep(RETRY_BACKOFF).await;
            }
        };
        let Self { brokers, timeout: seconds, .. } = self;
        let result = timeout(Duration::from_secs((*seconds).into()), poll).await;
        result.map_err(|_| {
            Failure::new(format!("expected {brokers} broker(s) within {seconds} s: {last}"))
        })
    }
}

async fn count_brokers(seeds: &[Seed]) -> Result<usize, ClusterError> {
    let cluster =
        Cluster::connect(seeds, Route::Advertised, client_config(ATTEMPT_TIMEOUT)).await?;
    Ok(cluster.brokers().len())
}
