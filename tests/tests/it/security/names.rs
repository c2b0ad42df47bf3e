//! Client-chosen names in the output of the CLI.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::tool::output_of;

use crate::commands::{run_cli, run_cli_until};

#[test]
fn a_group_id_cannot_inject_commands_or_control_the_terminal() {
    let node = Node::new().with("offsets.topic.num.partitions", "1");
    let broker = node.start();
    let at = broker.bootstrap();
    let barnabas = || Command::new(barnabas_binary());
    let _ = run_cli(&at, "topic create t").ok();
    let _ = output_of(barnabas().args(["produce", "t", "-b", &at]), "record\n").ok();
    for group in ["x;echo injected", "-bhost'$(echo injected)\nforged\x1b[2K\u{9b}"] {
        let seek = format!("group seek --topic t --to start --yes -b {at} --");
        let _ = output_of(barnabas().args(seek.split(' ')).arg(group), "").ok();
        let advice = run_cli_until(&at, "doctor", "barnabas group delete");
        for output in [&advice, &run_cli_until(&at, "group list", "injected")] {
            assert!(
                !output.contains(['\x1b', '\u{9b}']) && !output.contains("\nforged"),
                "{output:?}"
            );
        }
        let (_, rest) = advice.split_once("barnabas group delete").unwrap();
        let script = format!("\"$0\" group delete --yes -b {at}{}", rest.lines().next().unwrap());
        let deleted =
            output_of(Command::new("bash").args(["-c", &script]).arg(barnabas_binary()), "");
        assert!(deleted.success && deleted.stderr.contains("Deleted group"), "{deleted:?}");
    }
}
