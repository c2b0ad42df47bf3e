//! The golden files that other crates use still match the output of Kafka's classes.

use std::process::Command;

use tests::environment::{kafka_libs, workspace};

#[test]
#[ignore = "run ./test ecosystem"]
fn golden_messages_match_kafka() {
    assert_generated_by("Golden.java", "protocol-codec/tests/golden/messages.txt");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn golden_principals_match_kafka() {
    assert_generated_by("Principals.java", "broker/network/security/src/tls/principals.txt");
}

fn assert_generated_by(program: &str, golden: &str) {
    let directory = tempfile::tempdir().unwrap();
    let generated = directory.path().join("made.txt");
    let status = Command::new("java")
        .args(["-cp", &kafka_libs()])
        .arg(workspace().join("tests/java").join(program))
        .arg(&generated)
        .status()
        .expect("java is installed");
    assert!(status.success());
    let golden = workspace().join(golden);
    let generated = std::fs::read_to_string(generated);
    let golden = std::fs::read_to_string(golden);
    let generated = generated.unwrap();
    let golden = golden.unwrap();
    let differing =
        generated.lines().zip(golden.lines()).find(|(generated, golden)| generated != golden);
    assert_eq!(differing, None, "see tests/java/{program} for how to regenerate the file");
    assert_eq!(generated.len(), golden.len());
}

#[test]
#[ignore = "run ./test ecosystem"]
fn jaas_parsing_matches_kafka() {
    let directory = tempfile::tempdir().unwrap();
    let generated = directory.path().join("cases.txt");
    let golden = workspace().join("broker/config/src/jaas/tests/cases.txt");
    let status = Command::new("java")
        .args(["-cp", &kafka_libs()])
        .arg(workspace().join("tests/java/Jaas.java"))
        .args([&golden, &generated])
        .status()
        .expect("java is installed");
    assert!(status.success());
    assert_eq!(
        std::fs::read_to_string(generated).unwrap(),
        std::fs::read_to_string(golden).unwrap()
    );
}
