//! The conventions that all commands share: JSON field names, colour, confirmation lines, and the hints for users of
//! rpk and kcat.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tests::barnabas::Node;
use tests::environment::{barnabas_binary, workspace};
use tests::tool::{ToolOutput, output_of};

use super::{run_cli, run_cli_until};
use crate::differential::ACL_CONFIGS;

/// The fields whose values are maps with Kafka's identifiers as keys, such as config keys.
const IDENTIFIER_MAPS: [&str; 3] = ["configs", "entity", "features"];

fn run(args: &str, input: &str, variables: &[(&str, &str)]) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    command.env_remove("NO_COLOR").envs(variables.iter().copied());
    output_of(command.args(args.split_whitespace()), input)
}

fn is_snake_case(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
}

fn collect_fields(value: &Value, fields: &mut Vec<String>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| collect_fields(item, fields)),
        Value::Object(object) => {
            for (name, value) in object {
                fields.push(name.clone());
                if !(value.is_object() && IDENTIFIER_MAPS.contains(&name.as_str())) {
                    collect_fields(value, fields);
                }
            }
        }
        _ => {}
    }
}

fn assert_snake_case_json(args: &str, output: &ToolOutput) {
    let mut fields = Vec::new();
    for document in serde_json::Deserializer::from_str(&output.stdout).into_iter::<Value>() {
        collect_fields(&document.unwrap_or_else(|error| panic!("{args}: {error}")), &mut fields);
    }
    assert!(!fields.is_empty(), "{args} printed no fields: {output:?}");
    fields.retain(|name| !is_snake_case(name));
    assert!(fields.is_empty(), "{args} has fields that are not snake_case: {fields:?}");
}

#[test]
fn commands_share_output_conventions() {
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let node = node.with("offsets.topic.num.partitions", "1");
    let broker = node.start();
    let address = broker.bootstrap();
    check_confirmations(&address);
    check_colour(&address);
    for args in [
        "topic create other --dry-run",
        "topic list",
        "topic describe letters",
        "topic offsets letters",
        "topic trim letters --before end --dry-run",
        "topic delete letters --dry-run",
        "consume letters",
        "group list",
        "group describe readers",
        "group lag",
        "group seek readers --to end --dry-run",
        "config get --topic letters retention.ms",
        "cluster status",
        "cluster status --can-stop 1",
        "cluster quorum",
        "feature list",
        "acl list",
        "client list",
        "quota list",
        "user list",
        "doctor",
    ] {
        assert_snake_case_json(args, &run_cli(&address, &format!("{args} --json")));
    }
    broker.stop();
    let data = node.data().display().to_string();
    for args in [
        format!("storage info {data}"),
        format!("storage verify {data}"),
        format!("storage dump --records {data}/letters-0/00000000000000000000.log"),
        format!("storage dump {data}/meta.properties {data}/letters-0/leader-epoch-checkpoint"),
        "config explain retention.ms".to_owned(),
    ] {
        assert_snake_case_json(&args, &run(&format!("{args} --json"), "", &[]));
    }
}

/// Creates the resources for the other checks.
fn check_confirmations(address: &str) {
    for (args, input, confirmation) in [
        ("topic create letters --set retention.ms=1d", "", "Created topic letters.\n"),
        ("produce letters", "a\nb\n", ""),
        ("produce letters -K :", "k:c\n", ""),
        (
            "config set --topic letters --unset retention.ms --yes",
            "",
            "Changed 1 config of topic letters.\n",
        ),
        (
            "group seek readers --to start --topic letters --yes",
            "",
            "Reset 1 offset of group readers.\n",
        ),
        ("user create bob", "secret\n", "Created user bob.\n"),
        (
            "acl create --principal bob --operation read --operation write --topic other",
            "",
            "Created 2 ACLs.\n",
        ),
        ("quota set --principal bob --produce 1M", "", "Set 1 quota.\n"),
        ("topic delete letters --dry-run", "", "Dry run: nothing was changed.\n"),
    ] {
        let output = run(&format!("{args} -b {address}"), input, &[]);
        assert!(output.success, "{args}: {output:?}");
        assert_eq!(output.stderr, confirmation, "{args}");
    }
    let unconfirmed = run_cli(address, "group seek g --to start --topic letters").failed();
    assert!(unconfirmed.contains("confirmation required"), "{unconfirmed}");
    let _ = run_cli_until(address, "quota list", "bob");
}

#[test]
fn commands_of_other_tools_fail_with_a_hint() {
    for (args, hint) in [
        ("-b localhost:1 -C -t letters", "barnabas consume TOPIC [--follow]"),
        ("topic add-partitions letters --num 1", "barnabas topic alter TOPIC --partitions"),
        ("group reset g", "barnabas group seek GROUP"),
        ("user add bob", "barnabas user create"),
        ("quota create", "barnabas quota set"),
        ("acl create --user bob --topic t --consume", "--user is your login"),
        ("acl delete --user-principal User:bob --topic t --yes", "use --principal for the user"),
        ("topic alter letters --set a=b", "barnabas config set --topic TOPIC KEY=VALUE"),
        ("topic list -o json", "use --json"),
        ("cluster decommission 1", "barnabas cluster drain ID"),
        ("config unset --topic letters retention.ms", "barnabas config set --unset KEY"),
    ] {
        let error = run(args, "", &[]).failed();
        assert!(error.contains(hint), "{args}: {error}");
    }
}

fn check_colour(address: &str) {
    let forced = ("CLICOLOR_FORCE", "1");
    let list = format!("acl list -b {address}");
    let plain = run(&list, "", &[]).ok();
    let coloured = run(&list, "", &[forced]).ok();
    assert!(coloured.contains("\x1b[32myes\x1b[0m"), "{coloured:?}");
    // Styles must not affect the alignment.
    let styles = ["\x1b[1m", "\x1b[32m", "\x1b[0m"];
    assert_eq!(styles.iter().fold(coloured, |text, style| text.replace(style, "")), plain);
    assert_eq!(run(&list, "", &[forced, ("NO_COLOR", "1")]).ok(), plain);
    assert!(!run(&format!("{list} --json"), "", &[forced]).ok().contains('\x1b'));

    let tool = format!("kafka-topics --bootstrap-server {address} --unsupported");
    assert!(!run(&tool, "", &[forced]).failed().contains('\x1b'));
    assert!(run("topic list -b 127.0.0.1:1", "", &[forced]).failed().contains("\x1b[31m"));
    let diagnosis = run("doctor -b 127.0.0.1:1", "", &[forced]).failed();
    assert!(diagnosis.contains("\x1b[31mproblem\x1b[0m: "), "{diagnosis:?}");
}

/// Covers the commands that need a larger cluster to print JSON. Serde uses the snake_case name of a Rust field, so any
/// other name must appear in a string literal.
#[test]
fn sources_have_no_camel_case_json_names() {
    /// These files print or read Kafka's own names.
    const EXEMPT: [&str; 3] = ["kafka_tools", "storage/dump", "tests.rs"];
    /// The REST API of schema registries defines these names.
    const REGISTRY_FIELDS: [&str; 3] = ["schemaType", "compatibilityLevel", "ruleSet"];
    fn check(path: &Path, offenders: &mut Vec<String>) {
        if EXEMPT.iter().any(|exempt| path.ends_with(exempt)) {
            return;
        }
        if path.is_dir() {
            return path
                .read_dir()
                .unwrap()
                .for_each(|entry| check(&entry.unwrap().path(), offenders));
        }
        let source = std::fs::read_to_string(path).unwrap();
        let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for line in product.lines() {
            // A single lowercase letter starts a unit, such as kB. JAAS options have Java's names.
            let is_camel_case = |text: &&str| {
                text.chars().take(2).all(|c| c.is_ascii_lowercase())
                    && text.chars().all(|c| c.is_ascii_alphanumeric())
                    && !is_snake_case(text)
                    && !REGISTRY_FIELDS.contains(text)
                    && !line.contains("jaas_option(")
            };
            let names = line.split('"').skip(1).step_by(2).filter(is_camel_case);
            offenders.extend(names.map(|name| format!("{}: {name}", path.display())));
        }
    }
    let mut offenders = Vec::new();
    for directory in [
        "broker/src/cli",
        "broker/tools/admin/src",
        "broker/tools/records/src",
        "broker/network/client/src/json_api",
    ] {
        check(&workspace().join(directory), &mut offenders);
    }
    assert!(offenders.is_empty(), "JSON fields must be snake_case: {offenders:#?}");
}
