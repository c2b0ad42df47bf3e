//! Compares the compatibility rules and the canonical text of Avro schemas with the Java library.

use broker_schema::definition::{Format, ParsedSchema, Policy};
use tests::environment::avro_jars;
use tests::java::java;
use tests::tool::output_of;

#[test]
#[ignore = "run ./test ecosystem"]
fn avro_compatibility_matches_java_on_generated_pairs() {
    let output = output_of(java(&avro_jars(), "AvroPairs.java").arg("5000"), "").ok();
    let mut compatible_changes = 0;
    let mut incompatible_changes = 0;
    for line in output.lines() {
        let columns: Vec<_> = line.split('\t').collect();
        let [reader, writer] = [columns[0], columns[1]].map(|text| {
            let schema = ParsedSchema::parse(Format::Avro, text, &[]).unwrap();
            assert_eq!(schema.canonical(), text);
            schema
        });
        let found = ParsedSchema::incompatibilities(&reader, &writer, Policy::Strict);
        if columns[2].is_empty() {
            assert!(found.is_empty(), "{line}: {found:?}");
            compatible_changes += usize::from(columns[0] != columns[1]);
        } else {
            assert!(
                found.iter().any(|reason| columns[2].contains(reason.rule)),
                "{line}: {found:?}"
            );
            incompatible_changes += 1;
        }
    }
    assert!(compatible_changes > 500 && incompatible_changes > 500);
}
