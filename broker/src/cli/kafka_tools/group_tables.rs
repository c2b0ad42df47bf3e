//! Formats the tables of `kafka-consumer-groups`, matching its whitespace exactly.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use broker_admin::groups::{GroupDescription, GroupLag, GroupListing, MemberDescription};
use node_common::sort::CollectBTree as _;

use crate::cli::output::print_stderr;

/// The minimum width of variable-width columns.
const COLUMN_MIN: usize = 15;

/// Formats rows like the tool, which prints a newline before each row.
fn table<const N: usize>(rows: &[[String; N]], widths: [usize; N]) -> String {
    let mut text = String::new();
    for row in rows {
        text.push('\n');
        for (index, (cell, width)) in row.iter().zip(widths).enumerate() {
            if index > 0 {
                text.push(' ');
            }
            // Writing to a string cannot fail.
            let _ = write!(text, "{cell:width$}");
        }
    }
    text.push('\n');
    text
}

/// Returns the width that fits all cells of a column.
fn width<const N: usize>(rows: &[[String; N]], column: usize) -> usize {
    let cells = rows.iter().filter_map(|row| row.get(column));
    cells.map(|cell| cell.chars().count()).max().unwrap_or(0).max(COLUMN_MIN)
}

pub(super) fn list(groups: &[GroupListing], states: Option<&[String]>) -> String {
    const MORE: usize = 10;
    let Some(states) = states else {
        return groups.iter().map(|entry| entry.group.clone() + "\n").collect();
    };
    let all = states.iter().all(String::is_empty);
    let state = |entry: &GroupListing| entry.state.clone().unwrap_or_else(|| "Unknown".to_owned());
    let is_selected = |entry: &&GroupListing| {
        all || states.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(&state(entry)))
    };
    let mut rows = vec![["GROUP".to_owned(), "STATE".to_owned()]];
    rows.extend(groups.iter().filter(is_selected).map(|entry| [entry.group.clone(), state(entry)]));
    let widths = [width(&rows, 0) + MORE, 20];
    // This table has no leading newline.
    table(&rows, widths).split_off(1)
}

/// Prints the tool's warning for an empty or rebalancing group to stderr.
pub(super) fn warn_about_state(group: &GroupDescription) {
    let name = &group.group;
    match &*group.state {
        "Empty" => print_stderr(&format!("Consumer group '{name}' has no active members.")),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            print_stderr(&format!("Warning: Consumer group '{name}' is rebalancing."));
        }
        _ => {}
    }
}

/// Adds the leading slash that Java puts before an address.
fn host(member: &MemberDescription) -> String {
    format!("/{}", member.host)
}

pub(super) fn offsets(group: &GroupDescription, lag: &[GroupLag]) -> String {
    let missing = || "-".to_owned();
    let number = |number: Option<i64>| number.map_or_else(missing, |number| number.to_string());
    let members: BTreeMap<&str, &MemberDescription> =
        group.members.iter().map(|member| (&*member.member, member)).collect_btree();
    let mut rows = Vec::new();
    for topic in lag.iter().flat_map(|group| &group.topics) {
        for entry in &topic.partitions {
            let member = entry.member.as_deref().and_then(|id| members.get(id));
            let of = |text: fn(&MemberDescription) -> String| {
                member.map_or_else(missing, |entry| text(entry))
            };
            // Kafka's tool also counts markers and deleted records.
            let offsets = entry.end_offset.zip(entry.committed_offset);
            rows.push([
                group.group.clone(),
                topic.topic.clone(),
                entry.partition.to_string(),
                number(entry.committed_offset),
                number(entry.end_offset),
                number(offsets.map(|(end, committed)| (end - committed).max(0))),
                of(|member| member.member.clone()),
                of(host),
                of(|member| member.client_id.clone()),
            ]);
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    // Members with the most partitions come first, and unassigned partitions last.
    let partition_count = |id: &str| {
        let member = members.get(id);
        member.map_or(0, |member| member.assigned.values().map(Vec::len).sum::<usize>())
    };
    rows.sort_by_cached_key(|row| (std::cmp::Reverse(partition_count(&row[6])), row[6].clone()));
    let head = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    rows.insert(0, head.map(str::to_owned));
    let wide = |column| width(&rows, column);
    let widths = [wide(0), wide(1), 10, 15, 15, 15, wide(6), wide(7), 0];
    table(&rows, widths)
}

pub(super) fn members(group: &GroupDescription) -> String {
    let has_instances = group.members.iter().any(|member| member.instance.is_some());
    let row = |member: &MemberDescription| {
        let partitions: usize = member.assigned.values().map(Vec::len).sum();
        [
            group.group.clone(),
            member.member.clone(),
            member.instance.clone().unwrap_or_default(),
            host(member),
            member.client_id.clone(),
            partitions.to_string(),
            String::new(),
        ]
    };
    let head =
        ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", ""];
    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(group.members.iter().map(row));
    let wide = |column| width(&rows, column);
    if has_instances {
        return table(&rows, [wide(0), wide(1), wide(2), wide(3), wide(4), 15, 0]);
    }
    let rows: Vec<_> = rows.into_iter().map(|[a, b, _, d, e, f, g]| [a, b, d, e, f, g]).collect();
    let wide = |column| width(&rows, column);
    table(&rows, [wide(0), wide(1), wide(2), wide(3), 15, 0])
}

pub(super) fn state(group: &GroupDescription, coordinator: &str) -> String {
    const COORDINATOR_MIN: usize = 25;
    let head = ["GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"];
    let assignor = if group.assignor.is_empty() { "-" } else { &group.assignor };
    let row = [
        group.group.clone(),
        coordinator.to_owned(),
        assignor.to_owned(),
        group.state.clone(),
        group.members.len().to_string(),
    ];
    let rows = [head.map(str::to_owned), row];
    table(&rows, [width(&rows, 0), width(&rows, 1).max(COORDINATOR_MIN), 20, 20, 0])
}

/// Formats the result of `--reset-offsets`.
pub(super) fn new_offsets(rows: Vec<[String; 4]>) -> String {
    let head = ["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"].map(str::to_owned);
    let rows: Vec<_> = [head].into_iter().chain(rows).collect();
    table(&rows, [width(&rows, 0), width(&rows, 1), 10, 0])
}
