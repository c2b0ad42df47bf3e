//! `barnabas cluster quorum`: shows the state of the metadata quorum.

use std::fmt::Write as _;

use broker_client::admin::quorum;
use broker_client::admin::quorum::Quorum;
use clap::Args;

use super::text::standing;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Shown};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct QuorumArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl QuorumArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let quorum = self.cluster.run(async |cluster| Ok(quorum::describe(&cluster).await?))?;
        self.output.show(&quorum)
    }
}

impl Shown for Quorum {
    fn text(&self) -> String {
        let mut out = String::new();
        let leader = self.leader.map_or("none".to_owned(), |id| format!("node {id}"));
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "Leader: {leader}, epoch {}, {} metadata entries\n",
            self.leader_epoch, self.high_watermark
        );
        let voters = self.voters.iter().map(|one| (one, standing(self.leader, one)));
        let observers = self.observers.iter().map(|one| {
            let state = if one.is_heard() { "observer".to_owned() } else { standing(None, one) };
            (one, state)
        });
        let mut rows = vec![heading(&["NODE", "VOTER", "STATE", "LAG", "LAST CONTACT"])];
        rows.extend(voters.chain(observers).enumerate().map(|(at, (one, state))| {
            let votes = if at < self.voters.len() { "yes" } else { "no" };
            let heard = one.silent_ms.map_or("-".to_owned(), |ms| format!("{ms} ms ago"));
            vec![one.id.to_string(), votes.to_owned(), state, one.behind.to_string(), heard]
        }));
        table(&mut out, &rows);
        out
    }
}
