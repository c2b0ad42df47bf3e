//! Formats the tables of `kafka-consumer-groups`, matching its whitespace exactly.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use broker_admin::groups::{self, GroupDescription, GroupLag, GroupListing, MemberDescription};
use broker_client::group_offsets;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::messages::consumer_group_describe::DescribedGroup;
use storage::TopicPartition;

use self::Width::{Fit, Fixed, Hidden};
use super::group_plan::Plan;
use crate::cli::output::print_stderr;
use crate::cli::style::escape_cell;

/// The additional facts that `--verbose` shows.
#[derive(Debug)]
pub(super) struct Details {
    pub(super) committed: group_offsets::Topics,
    /// `None` for a classic group, which has neither epochs nor a target assignment.
    pub(super) consumer_group: Option<DescribedGroup>,
}

/// The width of a column.
#[derive(Clone, Copy, Debug)]
enum Width {
    /// A longer cell shifts the rest of its row.
    Fixed(usize),
    /// The width of the longest cell, and at least this one.
    Fit(usize),
    Hidden,
}

impl Width {
    fn only_if(self, is_shown: bool) -> Self {
        if is_shown { self } else { Hidden }
    }
}

/// Formats rows like the tool, which prints a newline before each row.
fn table<const N: usize>(columns: [(&str, Width); N], rows: &[[String; N]]) -> String {
    let heading = columns.map(|(name, _)| name.to_owned());
    let rows: Vec<&[String]> = [&heading].into_iter().chain(rows).map(|row| &row[..]).collect();
    format_rows(&columns.map(|(_, width)| width), &rows)
}

fn format_rows(widths: &[Width], rows: &[&[String]]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| escape_cell(cell)).collect()).collect();
    let resolve = |(column, width): (usize, &Width)| match *width {
        Fixed(width) => Some(width),
        Fit(min) => {
            let cells = rows.iter().filter_map(|row| row.get(column));
            Some(cells.map(|cell| cell.chars().count()).fold(min, usize::max))
        }
        Hidden => None,
    };
    let widths: Vec<Option<usize>> = widths.iter().enumerate().map(resolve).collect();
    let mut text = String::new();
    for row in &rows {
        let cells = row.iter().zip(&widths).filter_map(|(cell, width)| Some((cell, (*width)?)));
        for (index, (cell, width)) in cells.enumerate() {
            text.push(if index == 0 { '\n' } else { ' ' });
            // Writing to a string cannot fail.
            let _ = write!(text, "{cell:width$}");
        }
    }
    text.push('\n');
    text
}

/// Formats a value that may be missing.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats `--list`. A filter adds its column, and selects all groups if its value is empty.
pub(super) fn list(
    groups: &[GroupListing],
    types: Option<&[String]>,
    states: Option<&[String]>,
) -> String {
    if types.is_none() && states.is_none() {
        return groups.iter().map(|entry| escape_cell(&entry.group) + "\n").collect();
    }
    let selects = |filter: Option<&[String]>, value: &str| {
        let matches = |it: &String| it.is_empty() || it.trim().eq_ignore_ascii_case(value);
        filter.is_none_or(|wanted| wanted.iter().any(matches))
    };
    let row = |entry: &GroupListing| {
        let kind = match entry.kind.as_deref() {
            Some("classic") => "Classic",
            Some("consumer") => "Consumer",
            _ => "Unknown",
        };
        let state = entry.state.as_deref().unwrap_or("Unknown");
        (selects(types, kind) && selects(states, state))
            .then(|| [entry.group.as_str(), kind, state].map(str::to_owned))
    };
    let rows: Vec<_> = groups.iter().filter_map(row).collect();
    let longest = rows.iter().map(|[group, ..]| group.chars().count()).fold(15, usize::max);
    let columns = [
        ("GROUP", Fixed(longest + 10)),
        ("TYPE", Fixed(20).only_if(types.is_some())),
        ("STATE", Fixed(20).only_if(states.is_some())),
    ];
    // This table has no leading newline.
    table(columns, &rows).split_off(1)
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

pub(super) fn offsets(
    group: &GroupDescription,
    lag: &[GroupLag],
    details: Option<&Details>,
) -> String {
    let members: BTreeMap<&str, &MemberDescription> =
        group.members.iter().map(|member| (&*member.member, member)).collect_btree();
    let mut rows = Vec::new();
    for topic in lag.iter().flat_map(|group| &group.topics) {
        let committed = details.and_then(|details| details.committed.get(&topic.topic));
        for entry in &topic.partitions {
            let member = entry.member.as_deref().and_then(|id| members.get(id));
            let commit = committed.into_iter().flatten().find(|it| it.partition == entry.partition);
            // Kafka's tool also counts markers and deleted records.
            let offsets = entry.end_offset.zip(entry.committed_offset);
            rows.push([
                group.group.clone(),
                topic.topic.clone(),
                entry.partition.to_string(),
                cell(commit.map(|it| it.leader_epoch).filter(|epoch| *epoch >= 0)),
                cell(entry.committed_offset),
                cell(entry.end_offset),
                cell(offsets.map(|(end, committed)| (end - committed).max(0))),
                cell(member.map(|member| &member.member)),
                cell(member.map(|member| host(member))),
                cell(member.map(|member| &member.client_id)),
            ]);
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    // Members with the most partitions come first, and unassigned partitions last.
    rows.sort_by_cached_key(|[.., id, _, _]| {
        let count = members.get(id.as_str()).map_or(0, |member| partition_count(member));
        (std::cmp::Reverse(count), id.clone())
    });
    let columns = [
        ("GROUP", Fit(15)),
        ("TOPIC", Fit(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(15).only_if(details.is_some())),
        ("CURRENT-OFFSET", Fixed(15)),
        ("LOG-END-OFFSET", Fixed(15)),
        ("LAG", Fixed(15)),
        ("CONSUMER-ID", Fit(15)),
        ("HOST", Fit(15)),
        ("CLIENT-ID", Fixed(0)),
    ];
    table(columns, &rows)
}

fn partition_count(member: &MemberDescription) -> usize {
    member.assigned.values().map(Vec::len).sum()
}

/// Formats an assignment as `a:0,1;b:2`, or returns `None` if it is empty.
fn assignment(topics: &BTreeMap<String, Vec<i32>>) -> Option<String> {
    let mut parts = Vec::new();
    for (topic, numbers) in topics.iter().filter(|(_, numbers)| !numbers.is_empty()) {
        let mut numbers = numbers.clone();
        numbers.order_by(Ord::cmp);
        let numbers: Vec<String> = numbers.iter().map(i32::to_string).collect();
        parts.push(format!("{topic}:{}", numbers.join(",")));
    }
    parts.order_by(Ord::cmp);
    (!parts.is_empty()).then(|| parts.join(";"))
}

pub(super) fn members(group: &GroupDescription, details: Option<&Details>) -> String {
    /// The values of `member_type` for the classic protocol and for the consumer protocol.
    const MEMBER_TYPES: [i8; 2] = [0, 1];
    let described = details.and_then(|details| details.consumer_group.as_ref());
    let all = || described.into_iter().flat_map(|group| &group.members);
    let row = |member: &MemberDescription| {
        let more = all().find(|it| *it.member_id == *member.member);
        let target = more.map(|it| groups::assigned_partitions(&it.target_assignment));
        [
            group.group.clone(),
            member.member.clone(),
            member.instance.clone().unwrap_or_default(),
            host(member),
            member.client_id.clone(),
            partition_count(member).to_string(),
            cell(more.map(|it| it.member_epoch)),
            cell(assignment(&member.assigned)),
            cell(described.map(|it| it.assignment_epoch)),
            cell(target.as_ref().and_then(assignment)),
            cell(more.map(|it| it.member_type == MEMBER_TYPES[1])),
            String::new(),
        ]
    };
    let is_verbose = details.is_some();
    let has_instances = group.members.iter().any(|member| member.instance.is_some());
    let is_migrating = MEMBER_TYPES.iter().all(|kind| all().any(|it| it.member_type == *kind));
    let columns = [
        ("GROUP", Fit(15)),
        ("CONSUMER-ID", Fit(15)),
        ("GROUP-INSTANCE-ID", Fit(15).only_if(has_instances)),
        ("HOST", Fit(15)),
        ("CLIENT-ID", Fit(15)),
        ("#PARTITIONS", Fixed(15)),
        ("CURRENT-EPOCH", Fixed(15).only_if(is_verbose)),
        ("CURRENT-ASSIGNMENT", Fit(20).only_if(is_verbose)),
        ("TARGET-EPOCH", Fixed(15).only_if(is_verbose)),
        ("TARGET-ASSIGNMENT", Fit(20).only_if(is_verbose)),
        ("UPGRADED", Fixed(0).only_if(is_migrating)),
        // The short form ends with a space.
        ("", Fixed(0).only_if(!is_verbose)),
    ];
    table(columns, &group.members.iter().map(row).collect::<Vec<_>>())
}

pub(super) fn state(
    group: &GroupDescription,
    coordinator: &str,
    details: Option<&Details>,
) -> String {
    let described = details.and_then(|details| details.consumer_group.as_ref());
    let columns = [
        ("GROUP", Fit(15)),
        ("COORDINATOR (ID)", Fit(25)),
        ("ASSIGNMENT-STRATEGY", Fixed(20)),
        ("STATE", Fixed(20)),
        ("GROUP-EPOCH", Fixed(15).only_if(details.is_some())),
        ("TARGET-ASSIGNMENT-EPOCH", Fixed(25).only_if(details.is_some())),
        ("#MEMBERS", Fixed(0)),
    ];
    let row = [
        group.group.clone(),
        coordinator.to_owned(),
        cell(Some(&group.assignor).filter(|name| !name.is_empty())),
        group.state.clone(),
        cell(described.map(|it| it.group_epoch)),
        cell(described.map(|it| it.assignment_epoch)),
        group.members.len().to_string(),
    ];
    table(columns, &[row])
}

/// Formats the result of `--reset-offsets`.
pub(super) fn new_offsets(plan: &Plan) -> String {
    let mut rows = Vec::new();
    for (group, offsets) in plan {
        for (TopicPartition { topic, partition }, offset) in offsets {
            rows.push([
                group.clone(),
                topic.to_string(),
                partition.to_string(),
                offset.to_string(),
            ]);
        }
    }
    let columns = [
        ("GROUP", Fit(15)),
        ("TOPIC", Fit(15)),
        ("PARTITION", Fixed(10)),
        ("NEW-OFFSET", Fixed(0)),
    ];
    table(columns, &rows)
}

/// Formats the result of `--delete-offsets`. A negative partition stands for a topic that could not be described.
pub(super) fn deleted_offsets(statuses: &[(TopicPartition, String)]) -> String {
    let row = |(entry, status): &(TopicPartition, String)| {
        let partition = cell(Some(entry.partition).filter(|number| *number >= 0));
        [entry.topic.to_string(), partition, status.clone()]
    };
    let columns = [("TOPIC", Fit(15)), ("PARTITION", Fixed(10)), ("STATUS", Fixed(15))];
    table(columns, &statuses.iter().map(row).collect::<Vec<_>>())
}
