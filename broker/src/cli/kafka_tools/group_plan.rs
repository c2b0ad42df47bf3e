//! The CSV files of `kafka-consumer-groups --reset-offsets`: `--export` writes them and `--from-file` reads them.
//!
//! A row is `TOPIC,PARTITION,OFFSET` if the command names exactly one group. Otherwise it begins with the group.

use std::collections::BTreeMap;
use std::path::Path;

use broker_records::offsets::Offsets;
use csv::{ReaderBuilder, Trim};
use node_common::bounded_file;
use node_common::logging::truncated;
use storage::TopicPartition;

/// The new offsets of each group.
pub(super) type Plan = BTreeMap<String, Offsets>;

/// Reads a plan. Rows without a group belong to `only_group`.
pub(super) fn read(file: &Path, only_group: Option<&str>) -> Result<Plan, String> {
    let path = file.display();
    let text = bounded_file::read_utf8_argument(file, bounded_file::PLAN_BYTES_MAX)
        .map_err(|error| format!("cannot read {path}: {error}"))?;
    parse(&text, only_group).map_err(|reason| format!("{path}, {reason}"))
}

fn parse(text: &str, only_group: Option<&str>) -> Result<Plan, String> {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).trim(Trim::All);
    let mut plan = Plan::new();
    for (number, row) in (1..).zip(builder.from_reader(text.as_bytes()).records()) {
        let row = row.map_err(|error| error.to_string())?;
        let fields: Vec<&str> = row.iter().collect();
        if fields.iter().all(|field| field.is_empty()) {
            continue;
        }
        let invalid = || {
            format!(
                "row {number}: expected GROUP,TOPIC,PARTITION,OFFSET, or TOPIC,PARTITION,OFFSET \
                 with exactly one --group, with commas as separators and only digits in the \
                 numbers, but found {}",
                truncated(fields.join(","))
            )
        };
        let (group, topic, partition, offset) = match (&fields[..], only_group) {
            (&[group, topic, partition, offset], _)
            | (&[topic, partition, offset], Some(group)) => (group, topic, partition, offset),
            _ => return Err(invalid()),
        };
        let partition = TopicPartition::new(topic, partition.parse().map_err(|_| invalid())?);
        let offset = offset.parse().ok().filter(|offset| *offset >= 0).ok_or_else(invalid)?;
        plan.entry(group.to_owned()).or_default().insert(partition, offset);
    }
    if plan.is_empty() {
        return Err("there are no offsets; write the file with --export".to_owned());
    }
    Ok(plan)
}

/// Formats a plan, followed by the empty line that Kafka's tool prints.
pub(super) fn export(plan: &Plan, has_groups: bool) -> String {
    let mut text = String::new();
    for (group, offsets) in plan {
        let group = if has_groups { quoted(group) + "," } else { String::new() };
        for (TopicPartition { topic, partition }, offset) in offsets {
            text += &format!("{group}{},{partition},{offset}\n", quoted(topic));
        }
    }
    text + "\n"
}

/// Quotes the names that Jackson quotes for Kafka's tool, which are more than CSV requires.
fn quoted(name: &str) -> String {
    const UNQUOTED_LENGTH_MAX: usize = 24;
    if name.len() > UNQUOTED_LENGTH_MAX || name.contains(|character| character <= ',') {
        return format!("\"{}\"", name.replace('"', "\"\""));
    }
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_it_exports() {
        let offsets = Offsets::from([(TopicPartition::new("orders", 2), 7)]);
        let plan = Plan::from([("a, \"b\"".to_owned(), offsets)]);
        assert_eq!(parse(&export(&plan, true), None).as_ref(), Ok(&plan));
        assert_eq!(parse(&export(&plan, false), Some("a, \"b\"")), Ok(plan));
    }

    #[test]
    fn names_the_invalid_row() {
        for row in ["topic,partition,offset", "t;0;1", "t,0,-1", "t,0,1.5", "t,0,1,", "t,0"] {
            let error = parse(&format!("t,0,1\r\n,,\r\n{row}"), Some("g")).unwrap_err();
            assert!(error.starts_with("row 3: expected") && error.ends_with(row), "{error}");
        }
        assert!(parse(&"x".repeat(100_000), None).unwrap_err().len() < 5_000);
        assert!(parse("\n", None).unwrap_err().contains("no offsets"));
        assert!(parse("t,0,1", None).unwrap_err().contains("exactly one --group"));
    }
}
