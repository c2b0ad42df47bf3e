//! `barnabas cluster quorum`: shows the state of the metadata quorum.

use std::fmt::Write as _;

use broker_admin::quorum;
use broker_admin::quorum::Quorum;
use clap::Args;

use super::text::voter_state;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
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

impl Printable for Quorum {
    fn text(&self) -> String {
        let mut out = String::new();
        let leader = self.leader.map_or("none".to_owned(), |id| format!("node {id}"));
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "Leader: {leader}, epoch {}, {} metadata entries\n",
            self.leader_epoch, self.high_watermark
        );
        let voters = self.voters.iter().map(|member| (member, voter_state(self.leader, member)));
        let observers = self.observers.iter().map(|member| {
            let state =
                if member.is_online() { "observer".to_owned() } else { voter_state(None, member) };
            (member, state)
        });
        let mut rows = vec![heading(&["NODE", "VOTER", "STATE", "LAG", "LAST CONTACT"])];
        rows.extend(voters.chain(observers).enumerate().map(|(index, (member, state))| {
            let votes = if index < self.voters.len() { "yes" } else { "no" };
            let last_contact =
                member.last_contact_ms.map_or("-".to_owned(), |ms| format!("{ms} ms ago"));
            vec![
                member.id.to_string(),
                votes.to_owned(),
                state,
                member.lag.to_string(),
                last_contact,
            ]
        }));
        table(&mut out, &rows);
        out
    }
}
