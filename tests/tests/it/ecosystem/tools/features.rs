//! `kafka-features`: finalized levels, and rejected or no-op updates.

use crate::differential::compare_with_kafka;
use tests::tool::run;

#[test]
#[ignore = "run ./test ecosystem"]
fn describes_and_updates_feature_levels() {
    compare_with_kafka(|bootstrap| {
        let commands = [
            "describe",
            "downgrade --feature metadata.version=20",
            "upgrade --feature metadata.version=33 --dry-run",
        ];
        let outputs = commands.map(|arguments| {
            let arguments = format!("--bootstrap-server {bootstrap} {arguments}");
            let output = run("kafka-features", &arguments);
            // Kafka has more features, and the epoch is that of its metadata log.
            let lines = output.stdout.lines().filter(|line| line.contains("metadata.version"));
            let lines = lines.map(|line| line.split("Epoch:").next().unwrap_or_default());
            format!("{} {}\n", output.success, lines.collect::<Vec<_>>().join("\n"))
        });
        outputs.concat()
    });
}
