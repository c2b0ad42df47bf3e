//! Clients and nodes while credentials cannot be verified or obtained.

use tests::cluster::NODES;
use tests::ports::free_port;
use tests::tool::{kcat, run_kcat};

use super::*;
use crate::commands::Doctor;

#[test]
fn a_broker_without_keys_is_not_ready_and_rejects_no_token() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    provider.is_down.store(true, SeqCst);
    let node = node(&secured, &provider)
        .with("barnabas.http.metrics.public", "true")
        .with("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "200");
    // `doctor` needs a listener that does not depend on the keys.
    let plaintext = format!("127.0.0.1:{}", free_port());
    let listeners = format!("SASL_PLAINTEXT://{},PLAINTEXT://{plaintext}", node.bootstrap());
    let node = node.with("listeners", &listeners);
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    let console = broker.process().wait_for_line("Web console: ");
    let (_, console) = console.split_once("Web console: http://").unwrap();
    let get = |path: &str| http_request(console, &format!("GET {path}"), "Host: localhost");
    let is_disconnected =
        |token: &str| try_send_token(&mut Client::connect(&bootstrap), token).is_none();
    let wait_for_failure = || {
        let series = r#"barnabas_oauth_refresh_failing{kind="jwks"} 1"#;
        wait_until("the refresh fails", || get("/metrics").contains(series).then_some(()));
    };

    let token = provider.token("alice", 600);
    wait_for_failure();
    assert!(is_disconnected(&token));
    assert!(get("/readyz").contains("has not loaded the JWKS"));
    let finding = Doctor::at(&plaintext).find("search its log for \"Failed to read the JWKS\"");
    let _ = broker.process().wait_for_line("Failed to read the JWKS");
    provider.is_down.store(false, SeqCst);
    assert!(authenticates(&bootstrap, &token));
    finding.wait_until_gone();

    // During a later outage, only a token with a new key has to wait.
    provider.is_down.store(true, SeqCst);
    provider.add_key("second");
    let rotated = provider.token("alice", 600);
    assert!(is_disconnected(&rotated));
    wait_for_failure();
    assert!(is_disconnected(&rotated));
    assert!(authenticates(&bootstrap, &token));
    wait_until("the broker is ready", || get("/readyz").starts_with("HTTP/1.1 200").then_some(()));
    provider.is_down.store(false, SeqCst);
    assert!(authenticates(&bootstrap, &rotated));
    broker.stop();
}

#[test]
fn a_node_without_metadata_rejects_no_scram_user() {
    let secured = Secured::new("SASL_PLAINTEXT")
        .with("listener.name.controller.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256");
    let mut cluster = secured.cluster();
    cluster.launch(1);
    let address = cluster.controller_of(1);
    wait_until("the node listens", || std::net::TcpStream::connect(address).ok());
    let mut client = Client::connect(address);
    let mechanism = "SCRAM-SHA-256".into();
    assert_eq!(client.call(1, &sasl_handshake::Request { mechanism }).error_code, 0);
    let mut send =
        |text: String| client.try_call(2, &sasl_authenticate::Request { auth_bytes: text.into() });
    let challenge = send("n,,n=alice,r=abc".to_owned()).unwrap().auth_bytes;
    let (nonce, _) = str::from_utf8(&challenge).unwrap().split_once(',').unwrap();
    let response = send(format!("c=biws,{nonce},p={}=", "A".repeat(43)));
    assert!(response.is_none(), "{response:?}");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn nodes_use_tokens_and_recover_after_they_expire() {
    let mut secured = Secured::new("SASL_PLAINTEXT");
    let provider = Provider::start(&secured);
    let ca = secured.authority().pem();
    let jaas = format!(
        "{MODULE} clientId=node clientSecret=hush ssl.truststore.location=\"{}\";",
        ca.display()
    );
    for listener in ["listener.name.sasl_plaintext", "listener.name.controller"] {
        secured = secured
            .with(&format!("{listener}.sasl.enabled.mechanisms"), "PLAIN,OAUTHBEARER")
            .with(&format!("{listener}.oauthbearer.sasl.jaas.config"), &jaas);
    }
    let secured = secured
        .with("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER")
        .with("sasl.mechanism.controller.protocol", "OAUTHBEARER")
        .with("sasl.login.retry.backoff.max.ms", "200")
        .with("sasl.oauthbearer.token.endpoint.url", &provider.url)
        .with("sasl.oauthbearer.jwks.endpoint.url", &provider.url)
        .with("sasl.oauthbearer.expected.audience", "kafka")
        .with("sasl.oauthbearer.expected.issuer", "idp")
        .with("default.replication.factor", "3")
        .with("min.insync.replicas", "2");
    provider.seconds.store(8, SeqCst);
    let mut cluster = secured.cluster();
    cluster.start_all();
    let bootstrap = cluster.bootstrap();
    let access = secured.admin().kcat();
    let run = |args: &str, input: &str| {
        kcat(&bootstrap, &format!("{access} -m 50 -t letters {args}"), input)
    };
    let _ = run("-P -X acks=all", "before\n");

    provider.is_down.store(true, SeqCst);
    let _ = cluster.broker(1).process().wait_for_line("Failed to obtain an OAuth token");
    wait_until("the quorum has lost its connections", || {
        NODES
            .into_iter()
            .all(|id| {
                cluster
                    .quorum(id)
                    .is_none_or(|quorum| quorum.error_code != 0 || quorum.leader_id < 0)
            })
            .then_some(())
    });
    provider.seconds.store(600, SeqCst);
    provider.is_down.store(false, SeqCst);
    let _ = run("-P -X acks=all", "after\n");
    wait_until("both records are readable", || {
        // kcat can fail while the nodes reconnect.
        let args = format!("{access} -m 50 -t letters -C -e -o beginning");
        let records = run_kcat(&bootstrap, &args, "").stdout;
        (records.contains("before") && records.contains("after")).then_some(())
    });
}
