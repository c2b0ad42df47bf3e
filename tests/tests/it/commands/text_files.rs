//! Files as editors save them give the same result as clean ones.

use std::path::Path;
use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::registry::Registry;
use tests::tool::output_of;

use super::run_cli;

/// Returns `text` unchanged, with a byte order mark and CRLF, and as UTF-16.
fn as_saved(text: &str) -> [Vec<u8>; 3] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [text.into(), windows.into_bytes(), utf16]
}

fn save(directory: &Path, name: &str, bytes: &[u8]) -> String {
    std::fs::write(directory.join(name), bytes).unwrap();
    directory.join(name).display().to_string()
}

#[test]
fn produce_writes_the_same_records_for_every_form_of_a_file() {
    let node = Node::new();
    let broker = node.start();
    let run = |args: &str| run_cli(&broker.bootstrap(), args).ok();
    let json = "{\"key\":\"a\",\"value\":\"Grüße\"}\n\n{\"key\":\"b\",\"value\":null}\n\n";
    for (topic, text, options) in
        [("keyed", "a:Grüße\nb:\n\n", "-K : -Z"), ("json", json, "--from-json")]
    {
        run(&format!("topic create {topic} --partitions 1"));
        for bytes in as_saved(text) {
            run(&format!("produce {topic} {options} {}", save(node.scratch(), "input", &bytes)));
        }
        assert_eq!(
            run(&format!("consume {topic} --format %k=%v/%S;")),
            "a=Grüße/7;b=/-1;".repeat(3)
        );
    }
    run(&format!("produce whole --whole {}", save(node.scratch(), "input", b"\xff\xfea\r\n")));
    assert_eq!(run("consume whole --hex"), "fffe610d0a\n");
}

#[test]
fn a_password_with_umlauts_works_as_with_kafkas_tools() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let node = Node::new();
    let at = node.bootstrap();
    let node = node
        .with("listeners", &format!("SASL_PLAINTEXT://{at}"))
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!("{module} user_k=\"Grüße\";"),
        );
    let _broker = node.start();
    let client = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={module} username=\"k\" password=\"Grüße\";\n"
    );
    let with_latin1_comment = [b"# Gr\xfc\xdfe\n", client.as_bytes()].concat();
    for bytes in as_saved(&client).into_iter().chain([with_latin1_comment]) {
        let file = save(node.scratch(), "client.properties", &bytes);
        let _ = run_cli(&at, &format!("topic list -F {file}")).ok();
        let args = ["kafka-topics", "--list", "--bootstrap-server", &at, "--command-config", &file];
        let _ = output_of(Command::new(barnabas_binary()).args(args), "").ok();
    }
}

#[test]
fn commands_log_in_with_the_client_section_of_a_jaas_file() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let node = Node::new();
    let at = node.bootstrap();
    let node = node
        .with("listeners", &format!("SASL_PLAINTEXT://{at}"))
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!("{module} user_k='a\"b';"),
        );
    let _broker = node.start();
    let login = |password: &str| format!("{module} username=k password='{password}';");
    let section = |password: &str| {
        format!("KafkaServer {{ {} }};\nKafkaClient {{ {} }};\n", login("server"), login(password))
    };
    let own = format!("sasl.jaas.config={}", login("a\"b"));
    for (jaas, more, error) in [
        (section("a\"b"), "", None),
        ("KafkaClient {".to_owned(), own.as_str(), None),
        ("KafkaClient {".to_owned(), "", Some("jaas.conf: expected a section")),
        (section("${secret}"), "", Some("placeholder")),
        (format!("KafkaServer {{ {} }};", login("a\"b")), "", Some("sasl.jaas.config")),
    ] {
        let path = save(node.scratch(), "jaas.conf", jaas.as_bytes());
        let client = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{more}");
        let file = save(node.scratch(), "client.properties", client.as_bytes());
        for args in [["topic", "list"], ["kafka-topics", "--list"]] {
            let mut command = Command::new(barnabas_binary());
            command.args(args).args(["--bootstrap-server", &at, "--command-config", &file]);
            command.env("KAFKA_OPTS", format!("-Xmx1G -Djava.security.auth.login.config={path}"));
            let output = output_of(&mut command, "");
            assert_eq!(output.success, error.is_none(), "{jaas}: {output:?}");
            assert!(output.stderr.contains(error.unwrap_or_default()), "{jaas}: {output:?}");
        }
    }
    // A forgotten --user must not send the file's password to a server.
    let path = save(node.scratch(), "jaas.conf", section("a\"b").as_bytes());
    let mut command = Command::new(barnabas_binary());
    command.args(["topic", "list", "-b", &at, "--sasl-mechanism", "PLAIN"]);
    command.env("KAFKA_OPTS", format!("-Djava.security.auth.login.config={path}"));
    assert!(output_of(&mut command, "").failed().contains("SASL requires a user"));
}

#[test]
fn json_and_yaml_files_may_have_a_byte_order_mark() {
    let node = Node::new();
    let broker = node.start();
    let run = |args: &str| run_cli(&broker.bootstrap(), args);
    for bytes in as_saved("topics:\n  - name: t\n    partitions: 1\n") {
        let _ = run(&format!("apply {} --yes", save(node.scratch(), "a.yaml", &bytes))).ok();
    }
    let plan = "{\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]}]}\n";
    for bytes in as_saved(plan) {
        let file = save(node.scratch(), "plan.json", &bytes);
        let _ = run(&format!("cluster reassign --file {file} --yes")).ok();
    }
    let file = save(node.scratch(), "a.yaml", b"topics:\n  - name: t # Gr\xfc\xdfe\n");
    assert!(run(&format!("apply {file} --yes")).failed().contains("line 2 is not UTF-8 text"));
}

#[test]
fn apply_and_user_refuse_oversized_input() {
    let node = Node::new();
    let broker = node.start();
    let oversized = "x".repeat((16 << 20) + 1);
    for (args, input) in [
        ("apply -", &*oversized),
        ("apply /dev/zero", ""),
        ("user create bob", &*oversized),
        ("user create bob --password-file /dev/zero", ""),
    ] {
        let mut command = Command::new(barnabas_binary());
        command.args(args.split(' ')).args(["-b", &broker.bootstrap()]);
        let error = output_of(&mut command, input).failed();
        assert!(error.contains("larger than the limit of 16 MiB"), "{args}: {error}");
    }
}

#[test]
fn a_huge_file_is_refused_with_its_name_and_the_limit() {
    let node = Node::new();
    let at = node.bootstrap();
    let _broker = node.start();
    let directory = node.scratch().display();
    let huge = node.scratch().join("ca.key");
    std::fs::File::create(&huge).unwrap().set_len((256 << 20) + 1).unwrap();
    let huge = huge.display().to_string();
    let reset = format!("kafka-consumer-groups --bootstrap-server {at} --reset-offsets --group g");
    for (line, file, limit) in [
        (format!("schema register s /dev/zero --type avro -b {at}"), "/dev/zero", "16 MiB"),
        (format!("certificate {directory}/alice.pem"), &huge, "16 MiB"),
        (format!("cluster reassign --file {huge} --yes -b {at}"), &huge, "256 MiB"),
        (format!("{reset} --execute --from-file {huge}"), &huge, "256 MiB"),
    ] {
        let error = output_of(Command::new(barnabas_binary()).args(line.split(' ')), "").failed();
        let expected = format!("{file}: the file is larger than the limit of {limit}; check that");
        assert!(error.contains(&expected), "{line}: {error}");
    }
    let padding = " ".repeat(17 << 20);
    let plan = r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#;
    let file = save(node.scratch(), "plan.json", format!("{plan}{padding}").as_bytes());
    let _ = run_cli(&at, "topic create t --partitions 1").ok();
    let _ = run_cli(&at, &format!("cluster reassign --file {file} --yes")).ok();

    let mut remove = Command::new(barnabas_binary());
    remove.args(["kafka-acls", "--bootstrap-server", &at, "--remove", "--topic", "t"]);
    let output = remove.stdin(std::fs::File::open("/dev/zero").unwrap()).output().unwrap();
    assert!(output.status.code().is_some(), "an endless reply must not abort: {output:?}");
}

#[test]
fn a_schema_file_may_have_any_line_ends() {
    let mut node = Node::new();
    let _registry = Registry::on(&mut node);
    let _broker = node.start();
    let register = |bytes: &[u8]| {
        let file = save(node.scratch(), "m.proto", bytes);
        run_cli(&node.bootstrap(), &format!("schema register s {file}"))
    };
    let schema = "syntax = \"proto3\";\n// A comment\nmessage M {\n  string a = 1;\n}\n";
    for bytes in as_saved(schema).into_iter().chain([schema.replace('\n', "\r").into_bytes()]) {
        assert!(register(&bytes).ok().contains("version 1 of s"));
    }
    assert!(register(b"\n").failed().contains("m.proto is empty"));
}
