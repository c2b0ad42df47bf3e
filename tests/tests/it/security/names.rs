//! Client-chosen names in the output of the CLI.

use std::process::Command;

use tests::barnabas::Node;
use tests::clock::Clock;
use tests::environment::barnabas_binary;
use tests::secured::AUTHORIZER;
use tests::tool::output_of;

use crate::commands::{run_cli, run_cli_until};

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn a_group_id_cannot_inject_commands_or_control_the_terminal() {
    let clock = Clock::new();
    let runner = clock.runner();
    let node = Node::new().run_by(&runner.iter().map(String::as_str).collect::<Vec<_>>());
    let node =
        node.with("offsets.topic.num.partitions", "1").with("barnabas.clock.confirm.ms", "0");
    let broker = node.start();
    let at = broker.bootstrap();
    let barnabas = || Command::new(barnabas_binary());
    let _ = run_cli(&at, "topic create t").ok();
    let _ = output_of(barnabas().args(["produce", "t", "-b", &at]), "record\n").ok();
    let groups = ["x;echo injected", "-bhost'$(echo injected)\nforged\x1b[2K\u{9b}"];
    for (hours, (group, start)) in (1..).zip(groups.into_iter().zip(["x;echo", "-bhost"])) {
        let seek = format!("group seek --topic t --to start --yes -b {at} --");
        let _ = output_of(barnabas().args(seek.split(' ')).arg(group), "").ok();
        // The group becomes inactive.
        clock.set(hours * 3_600);
        let advice = run_cli_until(&at, "doctor", start);
        for output in [&advice, &run_cli_until(&at, "group list", "injected")] {
            assert!(
                !output.contains(['\x1b', '\u{9b}']) && !output.contains("\nforged"),
                "{output:?}"
            );
        }
        let (_, rest) = advice.split_once("barnabas group describe").unwrap();
        let script = format!("\"$0\" group delete --yes -b {at}{}", rest.lines().next().unwrap());
        let deleted =
            output_of(Command::new("bash").args(["-c", &script]).arg(barnabas_binary()), "");
        assert!(deleted.success && deleted.stderr.contains("Deleted group"), "{deleted:?}");
    }
}

#[test]
fn a_name_cannot_forge_a_line_of_a_plan() {
    let node = Node::new();
    let broker = node.start();
    let file =
        "quotas:\n  - {client_id: \"a\\n+ topic forged\", limits: {producer_byte_rate: 1}}\n";
    let mut apply = Command::new(barnabas_binary());
    let plan =
        output_of(apply.args(["apply", "-", "--dry-run", "-b", &broker.bootstrap()]), file).ok();
    assert!(plan.contains(r"a\n+ topic forged") && plan.lines().count() == 1, "{plan}");
}

#[test]
fn a_name_cannot_forge_a_line_of_an_error_or_of_a_kafka_tool() {
    let node = Node::new()
        .with("offsets.topic.num.partitions", "1")
        .with("authorizer.class.name", AUTHORIZER)
        .with("super.users", "User:ANONYMOUS");
    let broker = node.start();
    let at = broker.bootstrap();
    let run = |line: &str, input: &str| {
        let words = line.split(' ').map(|word| word.replace("NAME", "a\nforged"));
        let mut command = Command::new(barnabas_binary());
        output_of(command.args(words).args(["--bootstrap-server", &at]), input)
    };
    let _ = run("topic create t", "").ok();
    let reset =
        "kafka-consumer-groups --reset-offsets --group NAME --topic t --to-earliest --execute";
    let _ =
        run("kafka-configs --alter --user NAME --add-config SCRAM-SHA-256=[password=p]", "").ok();
    for line in [
        "group describe NAME",
        "user delete NAME2 --yes",
        "kafka-consumer-groups --describe --group NAME",
        reset,
        "kafka-consumer-groups --list",
        "kafka-consumer-groups --list --state",
        "kafka-consumer-groups --describe --all-groups",
        "kafka-consumer-groups --delete --group NAME --group NAME2",
        "kafka-configs --alter --client NAME --add-config producer_byte_rate=1000",
        "kafka-configs --describe --entity-type clients",
        "kafka-configs --describe --entity-type users",
        "kafka-configs --alter --client-metrics NAME --add-config metrics=NAME",
        "kafka-configs --describe --entity-type client-metrics",
        "kafka-acls --add --allow-principal User:NAME --operation Read --group NAME",
        "kafka-acls --list",
        "acl check --principal NAME --operation read --topic t",
        "acl check --principal other --operation read --group NAME",
    ] {
        let output = run(line, "");
        let output = output.stdout + &output.stderr;
        assert!(output.contains(r"a\nforged") && !output.contains("\nforged"), "{line}: {output}");
    }

    // Files and records are data, and the CLI's own messages have no escapes.
    let csv = run(&format!("{reset} --group other --export"), "").ok();
    assert!(csv.contains("\"a\nforged\",t,0,0"), "{csv}");
    let _ = run("produce t --whole", "a\nb\x1b").ok();
    let consume = "kafka-console-consumer --topic t --from-beginning --max-messages 1";
    assert_eq!(run(consume, "").ok(), "a\nb\x1b\n");
    let error = run("kafka-topics --list --topic (", "");
    assert!(error.stderr.contains("unclosed group") && !error.stderr.contains(r"\n"), "{error:?}");
}

#[test]
#[ignore = "needs script; run ./test full"]
fn a_record_cannot_control_the_terminal() {
    let node = Node::new();
    let broker = node.start();
    let at = broker.bootstrap();
    let _ =
        output_of(Command::new(barnabas_binary()).args(["produce", "t", "-b", &at]), "ü\u{9b}2J\n")
            .ok();
    let kafka =
        "kafka-console-consumer --topic t --from-beginning --max-messages 1 --bootstrap-server";
    for command in ["consume t -b", "consume t --json -b", kafka] {
        let line = format!("{} {command} {at}", barnabas_binary().display());
        let mut script = Command::new("script");
        let shown =
            output_of(script.args(["-qec", &line, "/dev/null"]).env("SHELL", "/bin/sh"), "").ok();
        assert!(shown.contains(r"ü\u009b2J"), "{shown:?}");
    }
}
