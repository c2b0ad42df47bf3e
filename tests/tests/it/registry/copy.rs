//! `barnabas schema copy` from registries whose contents Barnabas would not have accepted.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;

use protocol_codec::messages::create_acls::Request;
use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::registry::{Registry, avro_record, schema};
use tests::secured::Secured;
use tests::tool::output_of;

use super::access::{ALTER_CONFIGS, CLUSTER, TOPIC, allow};
use super::identity::assert_found;
use super::tools::run;
use super::{referring, start};

/// Serves subjects with one version each, and returns the URL. Like Confluent's registry, it limits the length of a list.
fn foreign_registry(subjects: Vec<(&'static str, Value)>, config: Value) -> String {
    let respond = move |target: &str| {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let offset = query.split_once("offset=").map_or(0, |(_, number)| number.parse().unwrap());
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["config"] => Some(config.clone()),
            ["subjects"] => Some(subjects.iter().skip(offset).take(2).map(|it| it.0).collect()),
            ["subjects", _, "versions"] => Some(json!([1])),
            ["subjects", name, "versions", "1"] => {
                let index = subjects.iter().position(|it| it.0 == name)?;
                let mut version = subjects[index].1.clone();
                version["id"] = json!(index + 1);
                version["version"] = json!(1);
                Some(version)
            }
            _ => None,
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let body = respond(head[0].split(' ').nth(1).unwrap());
            let status = if body.is_some() { "200 OK" } else { "404 Not Found" };
            let body = body.unwrap_or_default().to_string();
            let headers = format!("Connection: close\r\nContent-Length: {}", body.len());
            write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    url
}

#[test]
fn schemas_that_cannot_be_parsed_are_copied_served_and_found() {
    let (_node, broker, registry) = start();
    let subjects = vec![
        ("dangling", referring(schema("AVRO", r#"["null","Gone"]"#), "Gone")),
        ("edition", schema("PROTOBUF", "edition = \"2023\";\n\nmessage A {\n}\n")),
        ("plugin", schema("XML", "<a/>")),
        ("remote", schema("JSON", r#"{"$ref":"https://example.com/a.json","title":"A"}"#)),
        ("valid", avro_record("item")),
    ];
    let config = json!({"compatibilityLevel": "FULL", "aliasForDeks": "keys"});
    let command = format!("schema copy --from {}", foreign_registry(subjects.clone(), config));
    let plan = run(&broker, &format!("{command} --dry-run"), "").ok();
    assert_eq!(plan.matches("cannot be compared").count(), 4, "{plan}");
    assert!(plan.contains("aliasForDeks in /config is not copied"), "{plan}");
    assert_eq!(registry.get("/subjects").ok(), json!([]));

    assert_eq!(run(&broker, &command, "").ok(), plan);
    assert_eq!(registry.get("/config").ok(), json!({"compatibilityLevel": "FULL"}));
    for ((subject, body), id) in subjects.iter().zip(1..) {
        assert_eq!(registry.get(&format!("/schemas/ids/{id}")).ok()["schema"], body["schema"]);
        assert_found(&registry, subject, body, id);
    }
    assert_found(&registry, "edition", &schema("PROTOBUF", "edition=\"2023\"; message A {}"), 2);
    let reordered = schema("JSON", r#"{"title": "A", "$ref": "https://example.com/a.json"}"#);
    assert_found(&registry, "remote", &reordered, 4);
    assert_eq!(
        registry.post("/compatibility/subjects/remote/versions/latest", &reordered).ok()["is_compatible"],
        true
    );
    assert_eq!(registry.try_register("new", &reordered).error_code(), 42201);
}

#[test]
fn a_copy_that_cannot_succeed_changes_nothing() {
    let (_node, broker, registry) = start();
    let subjects = vec![("a", avro_record("first")), ("b", avro_record("second"))];
    let command = format!("schema copy --from {}", foreign_registry(subjects, json!({})));
    let assert_fails = |reason: &str| {
        for option in [" --dry-run", ""] {
            let output = run(&broker, &format!("{command}{option}"), "");
            assert!(!output.success && output.stdout.contains(reason), "{}", output.stdout);
        }
    };
    assert_eq!(registry.register("local", &avro_record("local")), 1);
    assert_fails("version 1 of a: The ID 1 belongs to another schema");
    assert_eq!(registry.get("/subjects").ok(), json!(["local"]));

    registry.delete("/subjects/local").ok();
    registry.delete("/subjects/local?permanent=true").ok();
    let _ = run(&broker, &command, "").ok();
    registry.delete("/subjects/b").ok();
    assert_fails("version 1 of b is soft-deleted only in this cluster");

    registry.delete("/subjects/b?permanent=true").ok();
    for (config, reason) in [
        ("max.message.bytes=8400", "but the limit is 208"),
        ("barnabas.read.only=true", "is read-only"),
    ] {
        let _ = run(&broker, &format!("config set --topic _schemas {config}"), "").ok();
        wait_until(reason, || {
            run(&broker, &format!("{command} --dry-run"), "").stdout.contains(reason).then_some(())
        });
        assert_fails(reason);
    }
    assert_eq!(registry.get("/subjects").ok(), json!(["a"]));
}

#[test]
fn a_dry_run_applies_the_mode_of_a_context() {
    let (_source_node, _source_broker, source) = start();
    let (_node, broker, registry) = start();
    source.register(":.c:a", &avro_record("item"));
    let command = format!("schema copy --dry-run --from {}", source.url());
    let _ = run(&broker, &command, "").ok();
    registry.put("/mode/:.c:", &json!({"mode": "READONLY_OVERRIDE"})).ok();
    let output = run(&broker, &command, "");
    assert!(!output.success && output.stdout.contains("version 1 of :.c:a"), "{}", output.stdout);
}

#[test]
fn a_dry_run_needs_the_permissions_of_the_copy() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let mut node = secured.node();
    let registry = Registry::on(&mut node).as_user("admin");
    let _broker = node.start();
    let url = foreign_registry(vec![("a-value", avro_record("item"))], json!({}));
    let copy = |options: &[&str]| {
        let mut command = Command::new(barnabas_binary());
        command.args(["schema", "copy", "--from", &url, "-b", &node.bootstrap()]).args(options);
        output_of(command.arg("--command-config").arg(secured.access("alice").file()), "")
    };
    let mut admin = Client::connect_as(&secured.admin(), &node.bootstrap());
    let on_topic = |operation: i8| allow("alice", TOPIC, "a", operation);
    let on_cluster = |operation: i8| allow("alice", CLUSTER, "kafka-cluster", operation);
    // The operations are Read (3), Write (4) and DescribeConfigs (10).
    for (creations, missing) in [
        (vec![on_cluster(10), on_topic(3)], "AlterConfigs on the topic 'a'"),
        (vec![on_topic(ALTER_CONFIGS)], "Write on the topic 'a'"),
        (vec![on_topic(4)], "AlterConfigs on the cluster"),
    ] {
        let _ = admin.call(3, &Request { creations });
        wait_until(missing, || {
            let problems = copy(&["--dry-run"]).stdout;
            problems
                .lines()
                .find(|line| line.starts_with("Problem"))?
                .contains(missing)
                .then_some(())
        });
        assert!(copy(&[]).stderr.contains("nothing was copied"));
    }
    let _ = admin.call(3, &Request { creations: vec![on_cluster(ALTER_CONFIGS)] });
    wait_until("the dry run succeeds", || copy(&["--dry-run"]).success.then_some(()));
    assert_eq!(registry.get("/subjects").ok(), json!([]));
    let _ = copy(&[]).ok();
    assert_eq!(registry.get("/subjects").ok(), json!(["a-value"]));
}

#[test]
fn a_subject_with_an_alias_keeps_its_own_versions() {
    let (_source_node, _source_broker, source) = start();
    let (_node, broker, registry) = start();
    for (subject, name) in [("a", "int"), ("a", "long"), ("ab", "string")] {
        source.register(subject, &schema("AVRO", &json!(name).to_string()));
    }
    source.delete("/subjects/a/versions/1").ok();
    source.put("/config/a", &json!({"alias": "ab"})).ok();
    let all = "/schemas?deleted=true";
    for _ in 0..2 {
        let _ = run(&broker, &format!("schema copy --from {}", source.url()), "").ok();
        assert_eq!(registry.get(all).ok(), source.get(all).ok());
        assert_eq!(registry.get("/subjects/a/versions/latest").id(), 3);
    }

    let mut redirected = avro_record("item");
    redirected["subject"] = json!("other");
    let url = foreign_registry(vec![("b", redirected)], json!({}));
    let output = run(&broker, &format!("schema copy --from {url}"), "");
    assert!(
        !output.success && output.stderr.contains("belongs to the subject"),
        "{}",
        output.stderr
    );
}
