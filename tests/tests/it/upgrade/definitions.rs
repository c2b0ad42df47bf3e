//! Freezes the definitions of the metadata records, of the messages between nodes, and of Barnabas's additions to
//! Kafka's messages and records.
//!
//! No scenario writes every variant and every optional field, so each release has a list of them that is derived from
//! the code. A later release may only add lines.

mod tracer;

use std::fs;

use broker_client::json_api::{balancer, console, mirror, registry, schedule, tier};
use controller::command::AnyCommand;
use controller::forward::ForwardResponse;
use controller::image::record::MetadataRecord;
use tests::environment::workspace;

use self::tracer::trace;
use super::{DEFINITIONS, REGENERATE, files_in, fixtures_with, frozen, save_if_requested};

/// Lists the types whose encoding serde derives. All encodings have the names of fields and variants, but not their order.
fn derived_definitions() -> impl Iterator<Item = String> {
    let types = [
        trace::<MetadataRecord>("record"),
        trace::<Vec<tier::GroupOffsets>>("backup.offsets"),
        trace::<AnyCommand>("command"),
        trace::<ForwardResponse>("outcome"),
        trace::<balancer::BalancerRequest>("balancer"),
        trace::<console::ConsoleRequest>("console"),
        trace::<mirror::MirrorRequest>("mirror"),
        trace::<mirror::snapshot::Snapshot>("mirror.snapshot"),
        trace::<mirror::TopicProgress>("mirror.progress"),
        trace::<mirror::Truncation>("mirror.truncation"),
        trace::<mirror::groups::CommitOutcome>("mirror.commit"),
        trace::<registry::RegistryRequest>("registry"),
        trace::<registry::RestResponse>("registry.response"),
        trace::<schedule::ScheduleRequest>("schedule"),
        trace::<tier::TierRequest>("tier"),
    ];
    types.into_iter().flatten()
}

/// Returns the lines of a file in `protocol-codec/schema` that Kafka does not define, except for the range of versions.
fn own_lines(schema: &str) -> Vec<String> {
    let is_own_file = schema.contains("\napi 200") || schema.contains("\nrecord 100");
    let mut lines = Vec::new();
    let mut own_indent = None;
    for line in schema.lines() {
        let text = line.trim_start();
        let indent = line.len() - line.trim_start().len();
        own_indent = own_indent.filter(|outer| indent > *outer);
        own_indent = own_indent.or(text.starts_with("barnabas_").then_some(indent));
        let is_skipped = text.is_empty() || text.starts_with('#') || line.starts_with("versions ");
        if (is_own_file || own_indent.is_some()) && !is_skipped {
            let words: Vec<_> = text.split_whitespace().collect();
            lines.push(format!("{}{}", &line[..indent], words.join(" ")));
        }
    }
    lines
}

fn definitions() -> Vec<String> {
    let mut lines: Vec<_> = derived_definitions().collect();
    let directories = files_in(&workspace().join("protocol-codec/schema"));
    for file in directories.iter().filter(|path| path.is_dir()).flat_map(|path| files_in(path)) {
        let name = file.file_stem().unwrap().to_str().unwrap();
        let own = own_lines(&fs::read_to_string(&file).unwrap());
        lines.extend(own.iter().map(|line| format!("{name}: {line}")));
    }
    lines
}

#[test]
fn fixture_has_the_definitions_of_this_build_and_no_release_has_others() {
    let lines = definitions();
    for release in frozen::releases() {
        let mut remaining = lines.iter();
        for line in fs::read_to_string(release.join(DEFINITIONS)).unwrap().lines() {
            assert!(
                remaining.any(|found| found == line),
                "{} has the definition `{line}`, which this build has changed, moved or removed. Restore it",
                release.display()
            );
        }
    }
    let text = lines.join("\n") + "\n";
    let stored =
        || fs::read_to_string(fixtures_with(DEFINITIONS).pop().unwrap().join(DEFINITIONS)).unwrap();
    if stored() != text {
        save_if_requested(DEFINITIONS, text.as_bytes());
    }
    let changed = similar::TextDiff::from_lines(stored(), &text).unified_diff().to_string();
    assert!(
        changed.is_empty(),
        "{changed}\nThese definitions are not recorded. A new field must be optional. What the last release rejects \
         needs a new level of barnabas.version, or a sender that handles the rejection. Then {REGENERATE}"
    );
}
