//! The input of `barnabas produce` and the emulated console producer: oversized records, line ends and encodings.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::registry::Registry;
use tests::tool::{ToolOutput, output_of};

use super::records::registry;
use super::run_cli;

const MIB: usize = 1 << 20;

fn command(node: &Node, line: &str) -> Command {
    let mut command = Command::new(barnabas_binary());
    command.args(line.split(' ')).args(["--bootstrap-server", &node.bootstrap()]);
    command
}

fn run(node: &Node, line: &str, input: &str) -> ToolOutput {
    output_of(&mut command(node, line), input)
}

/// Runs a command with a file that contains `bytes` as its last argument.
fn run_on_file(node: &Node, line: &str, bytes: &[u8]) -> ToolOutput {
    let file = node.scratch().join("input");
    std::fs::write(&file, bytes).unwrap();
    output_of(command(node, line).arg(file), "")
}

/// Passes `start` and then a line without an end, and returns the error. The command may read `mib_max` MiB of the line.
fn refusal(node: &Node, line: &str, start: &str, mib_max: usize) -> String {
    let mut command = command(node, line);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(start.as_bytes()).unwrap();
    let chunk = vec![b'x'; MIB];
    let is_closed = (0..mib_max).any(|_| stdin.write_all(&chunk).is_err());
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(is_closed, "{line} read {mib_max} MiB: {error}");
    assert_eq!(output.status.code(), Some(1), "{line}: {error}");
    error
}

#[test]
fn an_endless_record_is_refused_at_once() {
    let node = Node::new().with("barnabas.validate.max.decompressed.bytes", "4000000");
    let broker = node.start();
    let cli = |args: &str| run_cli(&broker.bootstrap(), args);
    let _ = cli("topic create t --partitions 1").ok();
    let batch =
        "the record exceeds the limit of 1048588 bytes; raise the topic's max.message.bytes";
    let plain = "the record exceeds the limit of 4000000 bytes; raise barnabas.validate.max";
    for (line, start, mib_max, position, reason) in [
        ("produce t", "a\nb\n", 3, "line 3", batch),
        ("produce t -K :", "k:c\n\n", 3, "line 3", batch),
        ("produce t --from-json", "{\"value\":\"d\"}\n", 20, "line 2", batch),
        ("produce t --whole", "lost\n", 3, "stdin", batch),
        ("produce t -z zstd", "", 6, "line 1", plain),
        ("kafka-console-producer --topic t", "e\rf\r\n", 3, "line 3", batch),
        ("kafka-console-producer --topic t --compression-codec gzip", "", 6, "line 1", plain),
    ] {
        let error = refusal(&node, line, start, mib_max);
        assert!(error.contains(&format!("{position}: {reason}")), "{line}: {error}");
    }
    let json = format!("{{\"value\":\"{}\"}}\n", "x".repeat(2 * MIB));
    let error = run(&node, "produce t --from-json", &json).failed();
    assert!(error.contains(&format!("line 1: {batch}")), "{error}");
    assert_eq!(cli("consume t").ok(), "a\nb\nc\nd\ne\nf\n", "the earlier records are written");

    let error = refusal(&node, "produce missing", "", 3);
    assert!(error.contains("1048588 bytes; create the topic with a larger"), "{error}");
    assert!(cli("consume missing").failed().contains("there is no topic"));
}

/// The layout of the address space decides which allocation fails, and whether any does.
#[cfg(target_os = "linux")]
#[test]
fn a_record_that_exceeds_the_memory_is_refused_without_an_abort() {
    let node = Node::new();
    let broker = node.start();
    let _ = run_cli(&broker.bootstrap(), "topic create t --partitions 1").ok();
    let file = node.scratch().join("input");
    let large = "x".repeat(50_000_000);
    std::fs::write(&file, format!("{{\"value\":\"a\"}}\n{{\"value\":\"{large}\\n\"}}\n")).unwrap();
    let endless = Path::new("/dev/zero");
    for (line, file) in [
        ("produce t -z zstd", &*file),
        ("produce t -z lz4 --from-json", &*file),
        ("produce t -z zstd", endless),
    ] {
        let plain = command(&node, line);
        let mut limited = Command::new("sh");
        limited.args(["-c", "ulimit -v 400000 && exec \"$@\"", "sh"]);
        limited.arg(plain.get_program()).args(plain.get_args()).arg(file);
        let output = output_of(&mut limited, "");
        let is_refused = output.stderr.contains("; raise the memory limit, or ")
            && (file == endless || output.stderr.contains("(1 record written)"));
        assert!(is_refused || output.success && file != endless, "{line}: {output:?}");
    }
}

#[test]
fn a_rejected_record_is_reported_with_its_sizes_instead_of_a_later_line() {
    let node = Node::new();
    let broker = node.start();
    let create = "topic create t --partitions 1 --set max.message.bytes=100";
    let _ = run_cli(&broker.bootstrap(), create).ok();
    let numbers: Vec<String> = (0..1000).map(|number: u32| number.to_string()).collect();
    let input = format!("k:{}\nno separator\n", numbers.concat());
    let error = run(&node, "produce t -z zstd -K :", &input).failed();
    let reason = "bytes after compression, which exceeds the limit of 100 bytes";
    assert!(error.contains(reason) && !error.contains("line 2"), "{error}");
}

#[test]
fn a_large_record_that_the_topic_accepts_is_written() {
    let node = Node::new();
    let broker = node.start();
    let cli = |args: &str| run_cli(&broker.bootstrap(), args).ok();
    cli("topic create raised --partitions 1 --set max.message.bytes=5000100");
    cli("topic create default --partitions 1");
    cli("topic create several --partitions 1");
    let large = "x".repeat(5_000_000);
    for line in [
        "produce raised",
        "produce raised --whole",
        "kafka-console-producer --topic raised",
        "produce default -z zstd",
        "kafka-console-producer --topic default --compression-codec lz4",
    ] {
        let _ = run(&node, line, &large).ok();
    }
    let _ = run(&node, "produce several -z zstd", &format!("{large}\na\n{large}{large}\nb")).ok();
    assert_eq!(cli("consume several --format %V;"), "5000000;1;10000000;1;");
    let escaped = format!("{{\"value\":\"{}\"}}\n", "\\u0000".repeat(1_000_000));
    let _ = run(&node, "produce default --from-json", &escaped).ok();
    assert_eq!(cli("consume raised --format %V;"), "5000000;".repeat(3));
    assert_eq!(cli("consume default --format %V;"), "5000000;5000000;1000000;");
    let padded = format!("{{\"to\":{}\"K.\"}}\n", " ".repeat(2 * MIB));
    let _ = run(&node, &format!("produce typed --registry {}", registry()), &padded).ok();
}

#[test]
fn a_file_that_would_become_broken_records_is_refused_with_its_cause() {
    let node = Node::new();
    let broker = node.start();
    let utf32: Vec<u8> =
        "\u{feff}a\nb\n".chars().flat_map(|it| u32::from(it).to_le_bytes()).collect();
    let utf16: Vec<u8> = "{\"value\":\"a\"}\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let long = b"a,b\r".repeat(MIB);
    let typed = format!("produce typed --registry {}", registry());
    let typed_json = format!("{typed} --from-json");
    let not_utf8 = "the input is not UTF-8 text; save the file as UTF-8";
    let cases: [(&str, &[u8], &str); 8] = [
        ("produce t", b"a\rGr\x9f\xa7e\r", "the lines end with CR"),
        ("produce t", &long, "the lines end with CR"),
        ("produce t --from-json", b"{\"value\":1}\r{\"value\":2}", "the lines end with CR"),
        ("produce t", &utf32, "the text is UTF-32; save the file as UTF-8"),
        ("produce t --from-json", &utf16, not_utf8),
        ("produce t --from-json", b"{\"value\":\"Gr\xfc\xdfe\"}\r\n", not_utf8),
        (&typed, b"{\"to\":\"Gr\xfc\xdfe\"}\r\n", not_utf8),
        (&typed_json, b"{\"value\":{\"to\":\"Gr\xfc\xdfe\"}}\r\n", not_utf8),
    ];
    for (line, bytes, reason) in cases {
        let error = run_on_file(&node, line, bytes).failed();
        assert!(error.contains(&format!("input, line 1: {reason}")), "{line}: {error}");
    }
    assert!(run_cli(&broker.bootstrap(), "consume t").failed().contains("there is no topic"));
}

#[test]
fn bytes_that_only_resemble_such_a_file_are_sent_unchanged() {
    let node = Node::new();
    let broker = node.start();
    let cli = |args: &str| run_cli(&broker.bootstrap(), args).ok();
    cli("topic create t --partitions 1");
    let cases: [(&str, &[u8]); 6] = [
        ("produce t", b"a\rb\nc\rd"),
        ("produce t", b"\x01\r\xff"),
        ("produce t", b"a\0b\0\n\xff\xfe\0\0\n"),
        ("produce t --whole", b"a\rb\r"),
        ("produce t --whole", b"\xff\xfe\0\0"),
        ("produce t --from-json", br#"{"value":{"base64":"//4="}}"#),
    ];
    for (line, bytes) in cases {
        let _ = run_on_file(&node, line, bytes).ok();
    }
    let expected = "610d62 630d64 010dff 61006200 fffe0000 610d620d fffe0000 fffe ";
    assert_eq!(cli("consume t --hex").replace('\n', " "), expected);
}

#[test]
fn the_console_producer_ends_a_line_at_cr_as_kafkas_does() {
    let node = Node::new();
    let broker = node.start();
    let _ = run_cli(&broker.bootstrap(), "topic create t --partitions 1").ok();
    let _ = run(&node, "kafka-console-producer --topic t", "a\rb\r\nc\r\rd\ne\r").ok();
    assert_eq!(run_cli(&broker.bootstrap(), "consume t --format %v;").ok(), "a;b;c;;d;e;");
}

#[test]
fn the_extension_of_a_schema_file_may_be_in_upper_case() {
    let mut node = Node::new();
    let _registry = Registry::on(&mut node);
    let _broker = node.start();
    for (name, schema) in [
        ("A.AVSC", "\"string\""),
        ("B.Proto", "syntax = \"proto3\"; message M {}"),
        ("C.JSON", "{}"),
    ] {
        let file = node.scratch().join(name);
        std::fs::write(&file, schema).unwrap();
        let _ = run(&node, &format!("schema register {name} {}", file.display()), "").ok();
    }
}
