//! Runs the programs in `docs/examples`.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::workspace;
use tests::tool::output_of;

/// The second run shows that the first one committed its offset.
fn run_twice(client: &str, file: &str) {
    let node = Node::new();
    let broker = node.start();
    for offset in 0..2 {
        let mut command = Command::new(workspace().join("tests/clients/run"));
        // Cargo's library path points to the tests' own librdkafka.
        command.env("EXAMPLE", file).env_remove("LD_LIBRARY_PATH");
        let output = output_of(command.arg(client).arg(broker.bootstrap()), "").ok();
        assert_eq!(output, format!("{offset} Klamm: Dear Mr. Land Surveyor,\n"));
    }
    broker.stop();
}

#[test]
#[ignore = "needs Java and Python; run ./test full"]
fn java() {
    run_twice("java", "Letters.java");
}

#[test]
#[ignore = "needs Python; run ./test full"]
fn python() {
    run_twice("confluent-kafka", "letters.py");
}

#[test]
#[ignore = "needs Python; run ./test full"]
fn go() {
    run_twice("franz-go", "letters.go");
}

#[test]
#[ignore = "needs Python; run ./test full"]
fn node() {
    run_twice("platformatic-kafka", "letters.mjs");
}
