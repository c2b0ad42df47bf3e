//! Requests a plan from the balancer, checks it and prints it.

use broker_admin::balancer::{self, Blocked, BrokerEffect, Plan, PlanRequest};
use broker_client::cluster::Cluster;
use clap::Args;
use node_common::units::size;

use super::moves::{ROWS_MAX, failure, omitted_rows};
use super::text::ids;
use crate::cli::failure::Failure;
use crate::cli::session::Printable;
use crate::cli::style::{Style, counted};
use crate::cli::table::{heading, table};

/// The options that `reassign` and `drain` share.
#[derive(Debug, Args)]
pub(super) struct PlanArgs {
    /// Proceed even if a partition ends up in fewer racks than before.
    #[arg(long)]
    pub(super) allow_fewer_racks: bool,
    /// `kafka-reassign-partitions.sh` has this option. It is parsed only to name its replacement.
    #[arg(long = "throttle", id = "throttle", hide = true, value_parser = reject_throttle)]
    _throttle: Option<String>,
}

fn reject_throttle(_rate: &str) -> Result<String, &'static str> {
    Err(
        "reassignments are always rate-limited; to change the limit, run for example barnabas config \
         set --all-brokers barnabas.reassignment.max.bytes.per.second=50MiB",
    )
}

/// Returns the plan for a request. `fewer_replicas` names the way to accept a lower replication factor.
///
/// # Errors
/// The request fails, or a partition would lose a replica or a rack and the operator has not allowed that. Other blocked
/// partitions are part of the plan.
pub(super) async fn preview(
    cluster: &Cluster,
    request: PlanRequest,
    fewer_replicas: &str,
) -> Result<Plan, Failure> {
    let plan = balancer::preview(cluster, request).await.map_err(failure)?;
    for (blocked, alternative) in [
        (Blocked::TooFewBrokers, fewer_replicas),
        (Blocked::NoEligibleRack, "pass --allow-fewer-racks"),
    ] {
        let mut affected = plan.blocked.iter().filter(|entry| entry.blocked == blocked);
        if let Some(first) = affected.next() {
            return Err(Failure::new(format!(
                "cannot reassign {}, for example {}-{}: {blocked}, or {alternative}",
                counted(affected.count() + 1, "partition"),
                first.topic,
                first.partition
            )));
        }
    }
    Ok(plan)
}

impl Printable for Plan {
    fn text(&self) -> String {
        let mut out = String::new();
        if !self.moves.is_empty() {
            let mut rows = vec![heading(&["TOPIC", "PARTITION", "REPLICAS", "NEW", "TO COPY"])];
            rows.extend(self.moves.iter().take(ROWS_MAX).map(|entry| {
                vec![
                    entry.topic.clone(),
                    entry.partition.to_string(),
                    ids(&entry.replicas),
                    ids(&entry.new_replicas),
                    size(entry.copied_bytes),
                ]
            }));
            table(&mut out, &rows);
            out += &omitted_rows(self.moves.len());
            out += "\n";
            let mut rows = vec![heading(&["BROKER", "REPLICAS", "IN", "OUT", "DISK USED"])];
            rows.extend(self.brokers.iter().map(broker_row));
            table(&mut out, &rows);
            out += "\n";
        }
        if !self.blocked.is_empty() {
            let mut rows = vec![heading(&["TOPIC", "PARTITION", "REPLICAS", "BLOCKED BECAUSE"])];
            rows.extend(self.blocked.iter().take(ROWS_MAX).map(|entry| {
                let reason = Style::Bad.paint(entry.blocked);
                vec![entry.topic.clone(), entry.partition.to_string(), ids(&entry.replicas), reason]
            }));
            table(&mut out, &rows);
            out += &omitted_rows(self.blocked.len());
            out += "\n";
        }
        let partitions = counted(self.moves.len(), "partition");
        out += &format!("Plan: {partitions} to reassign, {} to copy", size(self.copied_bytes));
        if !self.blocked.is_empty() {
            out += &format!(", {} blocked", self.blocked.len());
        }
        out += ".\n";
        if self.shrinking() > 0 {
            let partitions = counted(self.shrinking(), "partition");
            let warning = format!("This lowers the replication factor of {partitions}.");
            out += &(Style::Warning.paint(warning) + "\n");
        }
        out
    }
}

fn broker_row(effect: &BrokerEffect) -> Vec<String> {
    let percent = |used: Option<u64>| used?.saturating_mul(100).checked_div(effect.total_bytes?);
    let disk = percent(effect.used_bytes_before).zip(percent(effect.used_bytes_after));
    vec![
        effect.broker.to_string(),
        format!("{} -> {}", effect.replicas_before, effect.replicas_after),
        size(effect.incoming_bytes),
        size(effect.outgoing_bytes),
        disk.map_or("-".to_owned(), |(before, after)| format!("{before}% -> {after}%")),
    ]
}
