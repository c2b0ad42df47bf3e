//! The schema registry of a destination cluster.

use tests::barnabas::Node;
use tests::registry::{Registry, avro_record};

use super::Pair;

#[test]
fn a_mirrored_registry_is_read_only_and_a_failover_reuses_no_id() {
    let (mut source, mut destination) = (Node::new(), Node::new());
    let (old, new) = (Registry::on(&mut source), Registry::on(&mut destination));
    let mut pair = Pair::of(source, destination);
    let copied = old.register("orders-value", &avro_record("copied"));
    pair.mirror.run("create");
    pair.wait_for_copy("_schemas");
    let path = format!("/schemas/ids/{copied}");
    assert_eq!(new.get(&path).ok(), old.get(&path).ok());
    assert_eq!(new.register("orders-value", &avro_record("copied")), copied);
    assert_eq!(new.try_register("new-value", &avro_record("new")).error_code(), 42205);

    pair.pause();
    let lost = old.register("lost-value", &avro_record("lost"));
    pair.mirror.run("failover --yes");
    assert!(new.register("new-value", &avro_record("new")) > lost);
    assert_eq!(new.get(&format!("/schemas/ids/{lost}")).error_code(), 40403);
    assert_eq!(new.get(&path).ok(), old.get(&path).ok());
}
