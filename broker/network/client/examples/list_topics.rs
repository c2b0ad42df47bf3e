//! Lists the topics of a running cluster: `cargo run -p broker-client --example list_topics [HOST:PORT]`.
#![allow(clippy::print_stdout, reason = "an example prints its result")]

use std::error::Error;

use broker_client::cluster::{Cluster, Route, Seed};
use broker_client::{ClientConfig, Security};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).as_deref().unwrap_or("localhost:9092").parse()?;
    let seed = Seed { address, security: Security::default() };
    let cluster = Cluster::connect(&[seed], Route::Advertised, ClientConfig::default()).await?;

    // `retry` repeats a request after a temporary error, such as a lost connection.
    for topic in cluster.retry(|| cluster.metadata(None)).await?.topics {
        println!("{}: {} partitions", topic.name.unwrap_or_default(), topic.partitions.len());
    }
    Ok(())
}
