//! The schema registry of a destination cluster.

use std::process::Command;

use serde_json::json;
use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::registry::{Registry, avro_record};
use tests::tool::output_of;

use super::{Pair, assert_contains};

#[test]
fn a_mirrored_registry_is_read_only_and_a_failover_reuses_no_id() {
    let mut source = Node::new();
    let mut destination = Node::new();
    let old = Registry::on(&mut source);
    let new = Registry::on(&mut destination);
    let bootstrap = destination.bootstrap();
    let mut pair = Pair::of(source, destination);
    let copied = old.register("orders-value", &avro_record("copied"));
    pair.mirror.run("create");
    pair.wait_for_copy("_schemas");
    let path = format!("/schemas/ids/{copied}");
    assert_eq!(new.get(&path).ok(), old.get(&path).ok());
    assert_eq!(new.register("orders-value", &avro_record("copied")), copied);
    assert_eq!(new.try_register("new-value", &avro_record("new")).error_code(), 42205);
    let mut copy = Command::new(barnabas_binary());
    copy.args(["schema", "copy", "--dry-run", "--from", &old.url(), "-b", &bootstrap]);
    let plan = output_of(&mut copy, "");
    assert!(!plan.success && plan.stdout.contains("belongs to a mirror"), "{}", plan.stdout);

    pair.pause();
    let lost = old.register("lost-value", &avro_record("lost"));
    pair.mirror.run("failover --yes");
    assert!(new.register("new-value", &avro_record("new")) > lost);
    assert_eq!(new.get(&format!("/schemas/ids/{lost}")).error_code(), 40403);
    assert_eq!(new.get(&path).ok(), old.get(&path).ok());
}

#[test]
fn a_return_succeeds_only_if_the_old_registry_has_the_new_schemas() {
    let mut source = Node::new();
    let mut destination = Node::new();
    let old = Registry::on(&mut source);
    let new = Registry::on(&mut destination);
    let pair = Pair::of(source, destination);
    old.register("orders-value", &avro_record("copied"));
    pair.source.run("topic create orders");
    pair.mirror.run("create --exclude _schemas");
    pair.mirror.run("promote --idle 0s --yes");
    let back = |args: &str| {
        pair.mirror.try_run(&format!("return --source {} {args}", pair.source.address))
    };
    let verify = format!("--yes --source-registry {}", old.url());
    // The built-in registry is still empty.
    let _ = back("--dry-run").ok();

    pair.destination.run(&format!("schema copy --from {}", old.url()));
    let id = new.register("new-value", &avro_record("new"));
    assert_contains(back("--yes").failed(), "--source-registry");
    let _ = back("--dry-run --skip-schemas").ok();
    assert_contains(back(&verify).failed(), &format!("ID {id} of the subject \"new-value\""));
    pair.destination.write("orders", 0..1);

    let import = |subject: &str, field: &str, id: i32| {
        let _ = old.put(&format!("/mode/{subject}"), &json!({"mode": "IMPORT"})).ok();
        let mut body = avro_record(field);
        body["id"] = json!(id);
        body["version"] = json!(1);
        assert_eq!(old.register(subject, &body), id);
    };
    import("new-value", "new", id);
    let _ = back(&verify).ok();

    // Both registries have given the same ID to different schemas.
    import("other-value", "old", new.register("other-value", &avro_record("other")));
    assert_contains(back(&verify).failed(), "version 1 of other-value");
}

#[test]
fn a_return_that_includes_the_schemas_topic_needs_no_confirmation() {
    let mut source = Node::new();
    let mut destination = Node::new();
    let old = Registry::on(&mut source);
    let new = Registry::on(&mut destination);
    let pair = Pair::of(source, destination);
    old.register("orders-value", &avro_record("copied"));
    pair.source.run("topic create orders");
    pair.mirror.run("create");
    pair.mirror.run("promote --idle 0s --yes");
    let id = new.register("new-value", &avro_record("new"));
    let back = format!("return --yes --source {}", pair.source.address);
    let without = pair.mirror.try_run(&format!("{back} --exclude _schemas"));
    assert_contains(without.failed(), "--source-registry");
    for _ in 0..2 {
        pair.mirror.run(&back);
    }
    let path = format!("/schemas/ids/{id}");
    assert_eq!(old.get(&path).ok(), new.get(&path).ok());
}
