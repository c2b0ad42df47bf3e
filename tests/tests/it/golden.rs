//! The golden files that other crates use still match the output of Kafka's classes.

use std::process::Command;

use tests::environment::{kafka_libs, workspace};

#[test]
fn golden_messages_are_those_of_the_live_jars() {
    is_written_by("Golden.java", "protocol-codec/tests/golden/messages.txt");
}

#[test]
fn golden_principals_are_those_of_the_live_jars() {
    is_written_by("Principals.java", "broker/src/security/tls/principals.txt");
}

fn is_written_by(program: &str, kept: &str) {
    let directory = tempfile::tempdir().unwrap();
    let made = directory.path().join("made.txt");
    let status = Command::new("java")
        .args(["-cp", &kafka_libs()])
        .arg(workspace().join("tests/java").join(program))
        .arg(&made)
        .status()
        .expect("java is installed");
    assert!(status.success());
    let kept = workspace().join(kept);
    let (made, kept) = (std::fs::read_to_string(made), std::fs::read_to_string(kept));
    let (made, kept) = (made.unwrap(), kept.unwrap());
    let differing = made.lines().zip(kept.lines()).find(|(made, kept)| made != kept);
    assert_eq!(differing, None, "see tests/java/{program} for how to regenerate the file");
    assert_eq!(made.len(), kept.len());
}

#[test]
fn jaas_settings_are_read_as_the_live_jars_read_them() {
    let directory = tempfile::tempdir().unwrap();
    let made = directory.path().join("cases.txt");
    let kept = workspace().join("broker/src/config/jaas/tests/cases.txt");
    let status = Command::new("java")
        .args(["-cp", &kafka_libs()])
        .arg(workspace().join("tests/java/Jaas.java"))
        .args([&kept, &made])
        .status()
        .expect("java is installed");
    assert!(status.success());
    assert_eq!(std::fs::read_to_string(made).unwrap(), std::fs::read_to_string(kept).unwrap());
}
