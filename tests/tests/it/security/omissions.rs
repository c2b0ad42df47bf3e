//! A config that lacks one line opens no records.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::configs::{self, BROKER};
use tests::environment::barnabas_binary;
use tests::ports::free_port;
use tests::reassignment::broker_beside;
use tests::secured::{AUTHORIZER, Secured};
use tests::tool::output_of;

use crate::commands::run_cli;

const CLASS: &str = "authorizer.class.name";
const WEAKER: &str = "barnabas.allow.weaker.security";

/// Waits until the broker has exited with an error, and returns its log.
fn refusal(broker: &mut Barnabas) -> String {
    assert!(!broker.process().wait_for_end().success());
    broker.process().output()
}

fn restart(cluster: &mut Cluster, id: i32) {
    cluster.stop(id);
    cluster.start_all();
}

#[test]
fn rolling_restarts_turn_the_authorizer_on_and_off() {
    let mut cluster = Cluster::start(&[]);
    for id in NODES {
        cluster.configure(id, CLASS, AUTHORIZER);
        cluster.configure(id, "super.users", "User:ANONYMOUS");
        restart(&mut cluster, id);
    }
    cluster.wait_until_healthy();

    cluster.stop(3);
    cluster.unset(3, CLASS);
    cluster.unset(3, "super.users");
    cluster.launch(3);
    let log = refusal(cluster.broker(3));
    assert!(log.contains("less protected than broker 1: it has no authorizer"), "{log}");
    assert!(log.contains(WEAKER) && !log.contains("Kafka Server started"), "{log}");
    cluster.kill(3);

    for id in [3, 2, 1] {
        cluster.unset(id, CLASS);
        cluster.configure(id, WEAKER, "true");
        if id == 3 { cluster.start_all() } else { restart(&mut cluster, id) }
    }
    cluster.unset(1, WEAKER);
    cluster.unset(1, "super.users");
    restart(&mut cluster, 1);
    cluster.wait_until_healthy();
}

/// The broker with the omission may register before the others.
#[test]
fn a_founding_broker_without_the_authorizer_stops() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let mut cluster = secured.cluster();
    cluster.unset(1, CLASS);
    cluster.unset(1, "super.users");
    NODES.into_iter().for_each(|id| cluster.launch(id));
    let log = refusal(cluster.broker(1));
    assert!(log.contains("it has no authorizer. Set authorizer.class.name"), "{log}");
    [2, 3].into_iter().for_each(|id| cluster.wait_until_serving(id));
}

#[test]
fn a_stricter_broker_joins_an_open_cluster_without_stopping_it() {
    let mut cluster = Cluster::start(&[]);
    let stricter =
        broker_beside(&cluster, 4, 1).with(CLASS, AUTHORIZER).with("super.users", "User:ANONYMOUS");
    let _broker = stricter.start();
    let _ = run_cli(&cluster.bootstrap(), "topic create t --replicas 4").ok();
    restart(&mut cluster, 1);
    assert!(NODES.into_iter().all(|id| cluster.broker(id).process().is_running()));
}

#[test]
fn a_single_node_does_not_lose_a_restriction_of_its_last_run() {
    const RULES: &str = "ssl.principal.mapping.rules";
    const RULE: &str = "RULE:^CN=(.*)$/$1/";
    const GROUPS: &str = "barnabas.oauth.groups.claim";
    let secured = Secured::new("SSL").with_authorizer().with(GROUPS, "groups").with(RULES, RULE);
    let mut node = secured.node();
    node.start().stop();
    for (key, weaker, original, difference) in [
        (CLASS, "", AUTHORIZER, "it has no authorizer"),
        (RULES, "DEFAULT", RULE, "listener SSL gives certificates other names"),
        (GROUPS, "", "groups", "listener SSL ignores the deny ACLs of groups"),
        ("ssl.client.auth", "none", "required", "listener SSL accepts anonymous clients"),
        ("allow.everyone.if.no.acl.found", "true", "false", "it opens the resources without ACLs"),
    ] {
        node.set(key, weaker);
        let log = refusal(&mut node.launch());
        assert!(log.contains(&format!("less protected than its last run: {difference}")), "{log}");
        node.set(key, original);
    }
    node.start().stop();
}

#[test]
fn a_listener_does_not_trust_the_public_cas_for_client_certificates() {
    let secured = Secured::new("SSL");
    let mut node = secured.node();
    node.unset("ssl.truststore.location");
    let log = refusal(&mut node.launch());
    assert!(log.contains("every public CA; set ssl.truststore.location"), "{log}");
}

#[test]
fn a_running_listener_does_not_start_to_trust_the_public_cas_for_client_certificates() {
    let secured = Secured::new("SSL").with("ssl.client.auth", "none");
    let mut node = secured.node();
    node.unset("ssl.truststore.location");
    let broker = node.start();
    let mut admin = Client::connect_as(&secured.admin(), &broker.bootstrap());
    let change = ("listener.name.ssl.ssl.client.auth", "required");
    let rejected = configs::refusal(&mut admin, (BROKER, "1"), change);
    assert!(rejected.contains("every public CA; set ssl.truststore.location"), "{rejected}");
}

#[test]
fn a_dedicated_controller_without_the_authorizer_of_its_brokers_stops() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = |id: &str, role: &str| {
        let node = Node::new().with("node.id", id).with("process.roles", role);
        node.with("controller.listener.names", "CONTROLLER")
            .with("controller.quorum.voters", &format!("1@{address}"))
    };
    let controller = node("1", "controller").with("listeners", &format!("CONTROLLER://{address}"));
    let broker = node("2", "broker").with(CLASS, AUTHORIZER).with("super.users", "User:ANONYMOUS");
    let mut running = controller.start();
    let _broker = broker.launch();
    assert!(refusal(&mut running).contains("less protected than broker 2"));
    assert!(refusal(&mut controller.launch()).contains("less protected than broker 2"));
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn other_users_cannot_read_the_data_directory() {
    let node = Node::new();
    std::fs::create_dir(node.data()).unwrap();
    std::fs::set_permissions(node.data(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let broker = node.start();
    let _ = output_of(
        Command::new(barnabas_binary()).args(["produce", "t", "-b", &broker.bootstrap()]),
        "a\n",
    )
    .ok();
    broker.stop();
    assert_eq!(mode(&node.data()), 0o750);
    for path in ["t-0", "t-0/00000000000000000000.log"] {
        assert_eq!(mode(&node.data().join(path)) & 0o007, 0, "{path}");
    }
}
