//! `kafka-features`: finalized levels, and rejected or no-op updates.

use crate::against::both;
use tests::tool::run;

#[test]
fn levels_of_the_cluster() {
    both(|bootstrap| {
        let asked = [
            "describe",
            "downgrade --feature metadata.version=20",
            "upgrade --feature metadata.version=33 --dry-run",
        ];
        let answers = asked.map(|arguments| {
            let arguments = format!("--bootstrap-server {bootstrap} {arguments}");
            let answer = run("kafka-features", &arguments);
            // Kafka has more features, and the epoch is that of its metadata log.
            let lines = answer.stdout.lines().filter(|line| line.contains("metadata.version"));
            let lines = lines.map(|line| line.split("Epoch:").next().unwrap_or_default());
            format!("{} {}\n", answer.success, lines.collect::<Vec<_>>().join("\n"))
        });
        answers.concat()
    });
}
