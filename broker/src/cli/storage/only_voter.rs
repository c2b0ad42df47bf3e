//! `barnabas storage only-voter`: unsafe recovery of a metadata quorum that has lost its majority.

use std::fmt::{Display, Write as _};
use std::io::{self, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::time::Duration;

use broker_config::{BrokerConfig, Sources};
use broker_server::run::settings;
use clap::Args;
use controller::Voter;
use controller::raft::sled_store::SledStore;
use controller::raft::unsafe_recovery::{DataLoss, UnsafeRecovery, UnsafeRecoveryError};
use node_common::address::Address;
use protocol_codec::BrokerId;
use storage::fs::RealFs;
use storage::{LockedDirs, MetadataLocation};

use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::style::print_done;

/// The maximum number of partitions to list by name.
const LISTED_MAX: usize = 10;

/// A former voter that accepts no connection within this time counts as stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(in crate::cli) struct OnlyVoterArgs {
    /// The server.properties file of this node.
    file: Option<PathBuf>,
    #[command(flatten)]
    consent: ConfirmArgs,
    /// Continue even if the address of another voter accepts connections, for example because of a proxy.
    #[arg(long)]
    force: bool,
    /// Set a config, overriding the file and the environment. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

impl OnlyVoterArgs {
    /// Runs the command. Nothing has changed if it fails.
    pub(in crate::cli) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let sources = Sources { file: self.file, overrides: self.overrides, environment };
        let config = BrokerConfig::load(&sources).map_err(failure)?.config;
        let fs = RealFs;
        let dirs = LockedDirs::lock(&settings::data_dirs(&config), MetadataLocation::Local, &fs);
        let dirs = dirs.map_err(failure)?;
        let dir = &config.controller.metadata_log_dir;
        if !dirs.has_metadata() {
            return Err(Failure::new(format!("{} contains no cluster metadata", dir.display())));
        }
        let directory_id = dirs.metadata_directory_id(&fs).map_err(failure)?;
        let me = Voter { node_id: config.node_id, directory_id };
        let failed =
            |error: UnsafeRecoveryError| Failure::new(format!("node {}: {error}", me.node_id));
        let mut store = SledStore::open(dir).map_err(failure)?;
        let survivor = UnsafeRecovery::prepare(&store, me).map_err(failed)?;
        write!(io::stdout(), "{}", report(&survivor, me.node_id))?;
        if self.consent.is_dry_run() {
            return Ok(());
        }
        self.consent.ask("Make this node the only voter?")?;
        if !self.force {
            check_stopped(&survivor, &config).map_err(Failure::new)?;
        }
        survivor.execute(&mut store).map_err(failed)?;
        print_done(&format!("Node {} is the only voter.", me.node_id));
        Ok(())
    }
}

fn failure(error: impl Display) -> Failure {
    Failure::new(error.to_string()).keep_lines()
}

/// Fails if another voter is still running, because the recovery would then create a second cluster.
fn check_stopped(survivor: &UnsafeRecovery, config: &BrokerConfig) -> Result<(), String> {
    let accepts = |address: &Address| {
        let mut resolved = (&*address.host, address.port).to_socket_addrs().into_iter().flatten();
        resolved.any(|at| TcpStream::connect_timeout(&at, CONNECT_TIMEOUT).is_ok())
    };
    for id in survivor.lost_voters() {
        let listed = config.controller.quorum.iter().find(|node| node.node_id == Some(*id));
        let registered = || {
            let at = survivor.image().controllers.get(*id)?.endpoint.clone()?;
            Some(Address::new(at.host, at.port))
        };
        if let Some(address) =
            listed.map(|node| node.address.clone()).or_else(registered).filter(accepts)
        {
            return Err(format!(
                "voter {id} still accepts connections at {address}, but all other voters must be \
                 stopped. If it has its data, start this node to restore the quorum. Otherwise stop \
                 it, or pass --force if the address belongs to a proxy"
            ));
        }
    }
    Ok(())
}

/// Describes the change and the data that is lost.
fn report(survivor: &UnsafeRecovery, id: BrokerId) -> String {
    let gone: Vec<String> = survivor.lost_voters().iter().map(BrokerId::to_string).collect();
    let known = survivor.image();
    let mut text = format!(
        "Node {id} would be the only voter. The former voters {} must never be started with their \
         old directories again. Brokers that were not voters must be restarted: stop them before \
         this node starts.\nThis node has the metadata up to offset {}; any later changes are \
         lost.\n",
        gone.join(", "),
        known.last_applied.index
    );
    let mut lost = Vec::new();
    let mut behind = Vec::new();
    for topic in known.topics.iter() {
        for (number, partition) in topic.numbered_partitions() {
            let losing = match survivor.loss(partition) {
                DataLoss::Nothing => continue,
                DataLoss::Newest => &mut behind,
                DataLoss::Everything => &mut lost,
            };
            losing.push(format!("{}-{number}", topic.name));
        }
    }
    append_partitions(&mut text, &lost, "have replicas only on the former voters and are lost");
    append_partitions(
        &mut text,
        &behind,
        "have no in-sync replica left, so their newest records are lost",
    );
    text
}

fn append_partitions(text: &mut String, partitions: &[String], description: &str) {
    if partitions.is_empty() {
        return;
    }
    let named = partitions.iter().take(LISTED_MAX).cloned().collect::<Vec<_>>().join(", ");
    let more = if partitions.len() > LISTED_MAX { ", ..." } else { "" };
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{} partitions {description}: {named}{more}", partitions.len());
}
