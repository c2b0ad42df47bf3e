//! The restore of the schema registry.

use tests::registry::{Registry, avro_record, schema};

use super::contents::{has_object, wait_for_backups};
use super::*;

#[test]
fn restored_records_are_decoded_and_lost_ids_are_not_issued_again() {
    let bucket = TestBucket::directory();
    let start = || {
        let mut node = tiered_node(&bucket);
        let registry = Registry::on(&mut node);
        (node.start(), Cli::anonymous(node.bootstrap()), registry, node)
    };
    let (broker, cli, registry, _node) = start();
    let mut client = Client::connect(&cli.bootstrap);
    let _ = create_tiered_topic(&mut client, "orders", 1, &[]);
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"quantity","type":"int"}]}"#;
    let kept = registry.register("orders-value", &schema("AVRO", text));
    let _ = cli.run_with("produce orders --schema", "{\"quantity\":42}\n").ok();
    wait_until_uploaded(&mut client, ORDERS, 1);
    wait_until("the schema is backed up", || {
        has_object(&bucket, "offsets/", "quantity").then_some(())
    });
    wait_for_backups(&mut client, &bucket);
    let backups = bucket.keys("offsets/");
    let lost = registry.register("lost-value", &avro_record("lost"));
    broker.kill();
    for key in bucket.keys("offsets/").into_iter().filter(|key| !backups.contains(key)) {
        fs::remove_file(bucket.path().join(key)).unwrap();
    }

    let (_broker, cli, registry, _node) = start();
    let early = avro_record("early").to_string();
    assert_eq!(registry.try_send("POST", "/subjects/a/versions", &early).unwrap().status, 500);
    assert_contains(&cli.restore(&bucket, "--yes").ok(), &["schema registry"]);
    assert_eq!(registry.get("/subjects/orders-value/versions/1").id(), kept);
    assert_contains(&cli.run("consume orders").ok(), &["quantity", "42"]);
    assert!(registry.register("new-value", &avro_record("new")) > lost);
    assert_eq!(registry.get(&format!("/schemas/ids/{lost}")).error_code(), 40403);
}
