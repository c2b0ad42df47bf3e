//! All nodes of a cluster serve the same schemas.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tests::cluster::{Cluster, wait_until};
use tests::environment::rounds;
use tests::registry::{Registry, TOPIC, avro_record};

use crate::commands::run_cli;

fn start() -> (Cluster, [Registry; 3]) {
    start_with(&[])
}

fn start_with(properties: &[(&str, &str)]) -> (Cluster, [Registry; 3]) {
    let mut cluster = Cluster::new(properties);
    let registries = Registry::on_cluster(&mut cluster);
    cluster.start_all();
    cluster.wait_until_healthy();
    (cluster, registries)
}

#[test]
fn a_write_on_one_node_is_visible_on_another_at_once() {
    let (_cluster, registries) = start();
    for round in 0..rounds(120, 10_000) {
        let writer = &registries[round % 3];
        let reader = &registries[(round + 1) % 3];
        let id = writer.register("orders-value", &avro_record(&format!("field{round}")));
        // The first read makes the node catch up, so each round has only one.
        if round % 2 == 0 {
            let found = reader.get(&format!("/schemas/ids/{id}")).ok();
            assert!(found.to_string().contains(&format!("field{round}")), "{found}");
        } else {
            assert_eq!(reader.get("/subjects/orders-value/versions/latest").id(), id);
        }
    }
}

#[test]
fn abandoned_writes_do_not_queue_up_at_the_leader() {
    let (mut cluster, registries) = start();
    registries[0].register("first", &avro_record("first"));
    let leader = cluster.leader(TOPIC, 0, -1);
    let registry = &registries[usize::try_from(leader).unwrap() % 3];
    let id = registry.register("second", &avro_record("second"));
    let _ = registry.get("/subjects").ok();
    cluster.freeze(leader);
    for number in 0..20 {
        let body = avro_record("abandoned").to_string();
        let mut stream = TcpStream::connect(registry.url().trim_start_matches("http://")).unwrap();
        let head = format!("Host: localhost\r\nContent-Length: {}\r\n\r\n", body.len());
        let request = format!("POST /subjects/abandoned{number}/versions HTTP/1.1\r\n{head}{body}");
        stream.write_all(request.as_bytes()).unwrap();
        // This read needs no leader, and lets the node start the write.
        let _ = registry.get(&format!("/schemas/ids/{id}")).ok();
        stream.shutdown(Shutdown::Write).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    cluster.thaw(leader);
    registry.register("last", &avro_record("last"));
    let subjects = registry.get("/subjects").ok().to_string();
    assert!(subjects.matches("abandoned").count() <= 1, "{subjects}");
}

#[test]
fn ids_are_consecutive_across_restarts_of_the_leader() {
    let (mut cluster, registries) = start();
    assert_eq!(registries[0].register("first", &avro_record("first")), 1);
    cluster.wait_until_healthy();
    cluster.stop(cluster.leader(TOPIC, 0, -1));
    cluster.start_all();
    assert_eq!(registries[0].register("second", &avro_record("second")), 2);
}

#[test]
fn known_schemas_outlive_the_leader_and_an_unclean_election_skips_their_ids() {
    let (mut cluster, [registry, ..]) = start_with(&[("offsets.topic.replication.factor", "1")]);
    let bootstrap = cluster.bootstrap_of(1);
    let _ = run_cli(
        &bootstrap,
        "topic create _schemas --replica-assignment 3 --set cleanup.policy=compact",
    )
    .ok();
    let schema = avro_record("lost");
    let lost = registry.register("lost", &schema);
    assert_eq!(registry.get("/subjects/lost/versions/latest").id(), lost);
    cluster.kill(3);
    assert_eq!(registry.get("/subjects/lost/versions/1").id(), lost);

    cluster.wipe(3);
    cluster.start_all();
    wait_until("the empty replica leads", || {
        let _ = run_cli(&bootstrap, "cluster elect --unclean --yes");
        let topic = cluster.metadata(3, Some(TOPIC))?.topics.pop()?;
        let has_leader = topic.partitions.first()?.leader_id == 3;
        (has_leader && registry.try_send("GET", "/subjects", "").ok()?.status == 200).then_some(())
    });
    assert_eq!(registry.get("/subjects").ok(), json!([]));
    assert!(registry.register("new", &avro_record("new")) > lost);
}

#[test]
fn no_id_is_issued_twice_while_leaders_are_killed() {
    let (mut cluster, registries) = start();
    registries[0].register("first", &avro_record("first"));
    let next = AtomicUsize::new(0);
    let mut issued = BTreeMap::new();
    let register_many = |registry: &Registry| -> Vec<(i32, String)> {
        let names = (0..30).map(|_| format!("n{}_", next.fetch_add(1, Ordering::Relaxed)));
        names.map(|name| (registry.register(&name, &avro_record(&name)), name)).collect()
    };
    for _ in 0..rounds(2, 20) {
        cluster.wait_until_healthy();
        let leader = cluster.leader(TOPIC, 0, -1);
        let before = next.load(Ordering::Relaxed);
        std::thread::scope(|scope| {
            let writers =
                registries.each_ref().map(|registry| scope.spawn(move || register_many(registry)));
            wait_until("writes are acknowledged", || {
                (next.load(Ordering::Relaxed) > before + 6).then_some(())
            });
            cluster.kill(leader);
            let _ = cluster.leader(TOPIC, 0, leader);
            cluster.start_all();
            for (id, name) in writers.into_iter().flat_map(|writer| writer.join().unwrap()) {
                assert_eq!(issued.insert(id, name), None, "ID {id} was issued twice");
            }
        });
    }
    for (id, name) in issued {
        let path = format!("/schemas/ids/{id}");
        let found: Vec<Value> = registries.iter().map(|node| node.get(&path).ok()).collect();
        assert!(found[0]["schema"].as_str().unwrap().contains(&name), "{name}: {found:?}");
        assert!(found[0]["guid"].is_string(), "{found:?}");
        assert!(found.iter().all(|other| *other == found[0]), "{found:?}");
        assert_eq!(registries[0].get(&format!("/subjects/{name}/versions")).ok(), json!([1]));
    }
}
