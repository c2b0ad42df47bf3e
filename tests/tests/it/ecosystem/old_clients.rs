//! Old client releases run the same scenario as the current releases in `clients.rs`.

use crate::clients::converse;

#[test]
fn confluent_kafka() {
    converse("confluent-kafka-old");
}

#[test]
fn java() {
    converse("java-old");
}
