//! Generates `docs/reference/compatibility.md` from the API and error tables, and tests that the committed documents
//! are up to date.

mod configuration;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use protocol_codec::ApiKey;
use protocol_codec::error_code::ErrorCode;

use crate::cli::KAFKA_VERSION;

const COMMAND: &str = "UPDATE_DOCS=1 cargo test -p broker compatibility";

/// Returns the header of a generated document.
fn header(title: &str) -> String {
    format!(
        "# {title}\n\nThis page is generated from the broker's own tables, unless a section notes \
         otherwise.\nTo regenerate it, run `{COMMAND}`.\n\n"
    )
}

/// Returns the whole document.
fn document() -> String {
    let mut page = header(&format!("Compatibility with Apache Kafka {KAFKA_VERSION}"));
    apis(&mut page);
    differences(&mut page);
    page.push_str(
        "## Configuration\n\nBarnabas recognizes every Kafka config key. \
         [Configuration](configuration.md) describes each key, including those that have no \
         effect and those that prevent startup.\n\n",
    );
    errors(&mut page);
    page
}

fn apis(page: &mut String) {
    page.push_str(
        "## APIs\n\nThe table compares the supported versions with Kafka's. ApiVersions does not \
         advertise unsupported APIs, so clients do not use them. Apart from key 93 (the topology descriptions of streams groups), \
         those APIs are only used between Kafka's own nodes.\n\n| key | API | here | Kafka \
         |\n|---:|---|---|---|\n",
    );
    for api in ApiKey::ALL {
        let kafka = api.versions();
        if kafka.is_empty() {
            continue;
        }
        let versions = |first: i16, last: i16| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let here = broker_data_plane::api::find(*api).map_or("not served".to_owned(), |served| {
            versions(*served.versions.start(), *served.versions.end())
        });
        let theirs = versions(*kafka.start(), *kafka.end());
        let _ = writeln!(page, "| {} | {} | {here} | {theirs} |", api.code(), api.name());
    }
    page.push_str(
        "\nKeys without versions in Kafka 4 (those of the ZooKeeper era) are omitted.\n\n",
    );
}

/// Copies the section on deliberate differences from the existing page, where it is edited by hand.
fn differences(document: &mut String) {
    let existing = std::fs::read_to_string(page("compatibility.md")).unwrap();
    let is_section = |section: &&str| section.starts_with("Deliberate differences\n");
    let section = existing.split("\n## ").find(is_section).expect("the page has this section");
    let _ = writeln!(document, "## {section}");
}

fn errors(page: &mut String) {
    page.push_str(
        "## Error codes\n\nAll error codes have the same meaning as in Kafka. \
         [Errors](errors.md) explains how to resolve the common ones.\n\n| code | name | \
         retriable |\n|---:|---|---|\n",
    );
    for error in (-1..=i16::MAX).filter_map(ErrorCode::from_code) {
        let retriable = if error.is_retriable() { "yes" } else { "" };
        let _ = writeln!(page, "| {} | {} | {retriable} |", error.code(), error.name());
    }
}

fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name)
}

/// Asserts that the committed document equals the generated one. With `UPDATE_DOCS`, overwrites it first.
fn compare(name: &str, generated: &str) {
    let path = page(name);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, generated).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = generated
        .lines()
        .zip(committed.lines())
        .position(|(generated, committed)| generated != committed);
    let line = differs.unwrap_or(committed.lines().count()) + 1;
    assert!(
        generated == committed,
        "docs/reference/{name} is out of date (line {line}); regenerate it with: {COMMAND}"
    );
}

#[test]
fn compatibility_doc_is_up_to_date() {
    compare("compatibility.md", &document());
}

/// `docs/reference/errors.md` is handwritten. Its error names, codes and retriable marks must match the error table.
#[test]
fn errors_doc_matches_the_error_table() {
    let page = std::fs::read_to_string(page("errors.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let cells: Vec<&str> = rows.filter_map(|row| row.split(" | ").next()).collect();
    assert!(cells.len() > 30, "only {} were found", cells.len());
    for cell in cells {
        let is_named =
            |error: &&ErrorCode| cell.contains(&format!("`{}` ({})", error.name(), error.code()));
        let named: Vec<_> = ErrorCode::ALL.iter().filter(is_named).collect();
        assert_eq!(named.len(), cell.matches(" (").count(), "{cell}");
        assert!(named.iter().all(|error| error.is_retriable() == cell.contains('↻')), "{cell}");
    }
}
