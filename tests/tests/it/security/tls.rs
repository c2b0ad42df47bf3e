//! TLS listeners with third-party clients and with misbehaving connections.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use tests::barnabas::Barnabas;
use tests::cluster::NODES;
use tests::environment::workspace;
use tests::secured::{Access, Secured};
use tests::tool::{kcat, output_of};

/// Returns three records that exceed the size of a TLS record, and one of a single byte.
fn records() -> String {
    let long = |letter: &str| letter.repeat(700_000) + "\n";
    ["a", "b", "c"].map(long).concat() + "d\n"
}

#[test]
#[ignore = "needs Java and kcat; run ./test full"]
fn java_and_librdkafka_read_what_the_other_has_written() {
    let secured = Secured::new("SSL");
    let broker = secured.node().start();
    let bootstrap = broker.bootstrap();
    let alice = secured.access("alice");
    let records = records();
    let _ = kcat(&bootstrap, &format!("{}-P -t from-kcat", alice.kcat()), &records);
    let consumer = "--topic from-kcat --from-beginning --max-messages 4";
    let read = alice.run("kafka-console-consumer", &bootstrap, consumer).ok();
    assert!(read == records, "{} bytes", read.len());

    let producer = "--topic from-java";
    let _ = alice.run_with_input("kafka-console-producer", &bootstrap, producer, &records).ok();
    let read = kcat(&bootstrap, &format!("{}-C -t from-java -o beginning -e -q", alice.kcat()), "");
    assert!(read == records, "{} bytes", read.len());
    broker.stop();
}

/// Writes and reads records of up to almost a megabyte.
const KAFKA_PYTHON: &str = r#"
import sys
from kafka import KafkaConsumer, KafkaProducer
bootstrap, authority, certificate = sys.argv[1:]
access = dict(bootstrap_servers=bootstrap, security_protocol="SSL", ssl_cafile=authority,
              ssl_certfile=certificate, ssl_keyfile=certificate)
producer = KafkaProducer(max_request_size=2000000, **access)
sent = [bytes([65 + i]) * size for i, size in enumerate([1, 16384, 16385, 1000000])]
for value in sent:
    producer.send("from-python", value).get(timeout=30)
consumer = KafkaConsumer("from-python", auto_offset_reset="earliest", **access)
assert [record.value for _, record in zip(sent, consumer)] == sent
print("the same")
"#;

#[test]
#[ignore = "needs Python; run ./test full"]
fn kafka_python_reads_what_it_has_written() {
    let secured = Secured::new("SSL");
    let broker = secured.node().start();
    let Access { authority, certificate, .. } = secured.access("alice");
    let clients = workspace().join("tests/clients/run");
    let _ = output_of(Command::new(clients).arg("kafka-python"), "").ok();
    let installed = tests::environment::target().join("clients");
    let mut python = Command::new(installed.join("tools/bin/python"));
    python.env("PYTHONPATH", installed.join("kafka-python")).args(["-c", KAFKA_PYTHON]);
    python.arg(broker.bootstrap()).arg(authority.unwrap()).arg(certificate.unwrap());
    assert_eq!(output_of(&mut python, "").ok(), "the same\n");
    broker.stop();
}

fn connect(broker: &Barnabas) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("the broker listens");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a positive time");
    stream
}

/// Waits for the broker to close the connection.
fn is_closed(stream: &mut TcpStream) -> bool {
    match stream.read(&mut [0; 64]) {
        Ok(read) => read == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn stalled_and_plaintext_clients_do_not_block_others() {
    let secured = Secured::new("SSL");
    // The first unauthenticated connections get this timeout, and the others 10 s.
    let mut broker = secured.node().with("connections.max.idle.ms", "10000").start();
    // The start of a 512-byte ClientHello that is never completed.
    let partial_hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    let half_open: Vec<TcpStream> = (0..1000)
        .map(|number| {
            let mut stream = connect(&broker);
            if number % 2 == 0 {
                stream.write_all(&partial_hello).expect("the broker reads");
            }
            stream
        })
        .collect();
    let alice = secured.access("alice").kcat();
    let output = kcat(&broker.bootstrap(), &format!("{alice}-L"), "");
    assert!(output.contains("1 brokers"), "{output}");

    let mut plain = connect(&broker);
    plain.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff]).expect("the broker reads");
    assert!(is_closed(&mut plain));
    let _ = broker.process().wait_for_line("set security.protocol=SSL");
    // The broker eventually closes the idle connections.
    for mut stream in half_open {
        assert!(is_closed(&mut stream));
    }
    broker.stop();
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn tls_cluster_survives_a_node_failure() {
    let secured = Secured::new("SSL");
    let mut cluster = secured.cluster();
    cluster.start_all();
    let alice = secured.access("alice");
    let produce = format!("{}-P -t letters -X acks=all", alice.kcat());
    let _ = kcat(&cluster.bootstrap(), &produce, &records());
    cluster.kill(NODES[0]);
    let _ = kcat(&cluster.bootstrap(), &produce, "e\n");
    cluster.launch(NODES[0]);
    cluster.wait_until_serving(NODES[0]);
    cluster.wait_until_healthy();
    let read = format!("{}-C -t letters -o beginning -e -q", alice.kcat());
    assert_eq!(kcat(&cluster.bootstrap(), &read, ""), records() + "e\n");
    cluster.stop_together(&NODES);
}
