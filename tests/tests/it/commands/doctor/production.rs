//! `barnabas doctor --production`.

use std::collections::BTreeSet;
use std::process::Command;

use tests::barnabas::Node;
use tests::cluster::wait_until;
use tests::dedicated::DedicatedCluster;
use tests::environment::barnabas_binary;
use tests::secured::{AUTHORIZER, Secured};

use crate::commands::run_cli;

/// A test may have no persistent disk, so this directory stands for one: its file system is not known to be volatile.
const PERSISTENT: (&str, &str) = ("KAFKA_LOG_DIRS", "/proc/barnabas");

#[derive(Debug)]
pub(super) struct Checklist {
    pub(super) text: String,
    exit_code: i32,
}

impl Checklist {
    fn run(args: &str, environment: &[(&str, &str)]) -> Self {
        let mut command = Command::new(barnabas_binary());
        command.args(["doctor", "--production"]).args(args.split_whitespace());
        let output = command.envs(environment.iter().copied()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        Self { text, exit_code: output.status.code().unwrap() }
    }

    /// Returns the sorted names of the items that have a line with this status.
    fn items(&self, status: &str) -> String {
        let lines = self.text.lines().take_while(|line| !line.starts_with("Other "));
        let names = lines.filter_map(|line| line.strip_prefix(status)?.split(": ").nth(1));
        Vec::from_iter(BTreeSet::from_iter(names)).join(" ")
    }

    fn assert_has(&self, parts: &[&str]) {
        for part in parts {
            assert!(self.text.contains(part), "{part}:\n{}", self.text);
        }
    }
}

/// Checks a config file with these lines, while no cluster is running.
pub(super) fn check_file(properties: &[&str], environment: &[(&str, &str)]) -> Checklist {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), properties.join("\n")).unwrap();
    Checklist::run(&format!("{} -b 127.0.0.1:1", file.path().display()), environment)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn a_default_node_is_not_ready() {
    let node = Node::new();
    let broker = node.start();
    let _ = run_cli(&node.bootstrap(), "topic create orders").ok();
    let args = format!("{} -b {}", node.properties_file().display(), node.bootstrap());
    let report = Checklist::run(&args, &[("KAFKA_LOG_DIRS", "/tmp/kafka-logs")]);
    let problems = "authentication authorization internal-topics log-dirs nodes replication";
    assert_eq!((&*report.items("problem"), report.exit_code), (problems, 3), "{}", report.text);
    let advice = "addresses backups deletion-protection racks retention";
    assert_eq!(report.items("advice"), advice, "{}", report.text);
    report.assert_has(&[
        "the number of controllers is 1",
        "the number of brokers is 1",
        "default.replication.factor is less than 3 on broker 1",
        "min.insync.replicas is less than 2 on broker 1",
        "topic orders has fewer than 3 replicas",
    ]);
    let page = include_str!("../../../../../docs/operate/production.md");
    for item in ["ok", "problem", "advice"].map(|status| report.items(status)).join(" ").split(' ')
    {
        assert!(page.contains(&format!("| `{item}` |")), "production.md lacks the item {item}");
    }
    let json = run_cli(&node.bootstrap(), "doctor --production --json").stdout;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["cluster"][0]["item"], "nodes");
    assert_eq!(json["nodes"][0]["items"][0]["status"], "not_checked");
    assert_eq!(json["other_nodes"][0], 1);
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn a_secured_cluster_passes_only_while_everything_is_verified() {
    let secured = Secured::new("SASL_SSL").with_authorizer().with("barnabas.durability", "fsync");
    let mut cluster = secured.cluster();
    cluster.start_all();
    let bootstrap = cluster.bootstrap_of(1);
    let file = cluster.properties_of(1);
    let login = |user| format!("--command-config {}", secured.access(user).file().display());
    let admin = |args: &str| drop(run_cli(&bootstrap, &format!("{args} {}", login("admin"))).ok());
    // Brokers apply changes asynchronously.
    let check_until = |user, is_expected: &dyn Fn(&Checklist) -> bool| {
        let args = format!("{} -b {bootstrap} {}", file.display(), login(user));
        wait_until("the expected checklist", || {
            let report = Checklist::run(&args, &[PERSISTENT]);
            println!("{}", report.text);
            is_expected(&report).then_some(report)
        })
    };

    admin("config set --all-brokers barnabas.default.deletion.protection=true");
    admin("topic create orders --set retention.ms=7d");
    let report =
        check_until("admin", &|it| it.exit_code == 0 && it.items("advice") == "addresses backups");
    report.assert_has(&["ok: replication", "ok: authentication", "not checked: node 2, 3: "]);

    let node_items =
        "authentication authorization certificates encryption http log-dirs standalone";
    let report = check_until("alice", &|_| true);
    assert!(report.items("ok") == node_items && report.exit_code != 0, "{}", report.text);

    // The topic is invisible to this user, who must not conclude that all topics are safe.
    admin("acl create --principal bob --cluster --operation Describe --operation DescribeConfigs");
    let report = check_until("bob", &|it| it.text.contains("replication: topic orders is new, or"));
    let of_topics = "backups deletion-protection durability internal-topics racks replication retention unclean-election";
    assert_eq!(
        (&*report.items("not checked"), report.exit_code),
        (of_topics, 1),
        "{}",
        report.text
    );

    admin("topic create single --replicas 1 --set min.insync.replicas=1");
    admin(
        "topic create strict --set min.insync.replicas=3 --set barnabas.deletion.protection=false",
    );
    admin(
        "topic create lossy --set unclean.leader.election.enable=true --set barnabas.durability=kafka",
    );
    let report = check_until("admin", &|it| {
        it.items("problem") == "durability replication unclean-election"
    });
    report.assert_has(&[
        "problem: replication: topic single has fewer than 3 replicas",
        "problem: replication: topic single acknowledges records that are on only one disk",
        "advice: replication: topic strict needs all of its replicas",
        "problem: unclean-election: topic lossy has",
        "problem: durability: topic lossy has barnabas.durability=kafka",
        "advice: racks: topic single has a partition",
        "advice: retention: topic lossy, single, strict deletes",
        "advice: deletion-protection: topic strict is not",
    ]);

    cluster.stop(3);
    let report =
        check_until("admin", &|it| it.text.contains("not checked: disks: broker 3 is offline"));
    assert!(!report.text.contains("ok: internal-topics"), "{}", report.text);
}

#[test]
fn names_unsafe_broker_defaults_and_unread_controllers() {
    let cluster = DedicatedCluster::start(
        &[],
        &[
            ("unclean.leader.election.enable", "true"),
            ("barnabas.durability", "kafka"),
            ("offsets.topic.replication.factor", "1"),
            ("transaction.state.log.min.isr", "1"),
            ("broker.rack", "a"),
        ],
    );
    Checklist::run(&format!("-b {}", cluster.bootstrap()), &[]).assert_has(&[
        "problem: unclean-election: broker 1 has",
        "problem: durability: broker 1 has",
        "problem: internal-topics: offsets.topic.replication.factor is less than 3",
        "problem: internal-topics: transaction.state.log.min.isr is less than 2",
        "advice: racks: all brokers have the same",
        "not checked: authorization: pass the node's server.properties",
        "not checked: node 1, 100: ",
    ]);
}

#[test]
fn an_unreachable_broker_is_not_verified() {
    let node = Node::new().with("advertised.listeners", "PLAINTEXT://broker.invalid:9092");
    let broker = node.start();
    let report = Checklist::run(&format!("-b {}", node.bootstrap()), &[]);
    assert_eq!(report.items("ok"), "", "{}", report.text);
    report.assert_has(&[
        "problem: addresses: ",
        "not checked: replication: some brokers are unreachable",
    ]);
    broker.stop();
}

#[test]
fn names_each_violation_in_a_config_file() {
    let controller = [
        "node.id=1",
        "process.roles=controller",
        "listeners=CONTROLLER://:9093",
        "controller.listener.names=CONTROLLER",
        "controller.quorum.bootstrap.servers=localhost:9093",
        &format!("authorizer.class.name={AUTHORIZER}"),
        "super.users=User:ANONYMOUS",
        "allow.everyone.if.no.acl.found=true",
        "barnabas.http.listeners=http://:9644",
        "barnabas.http.metrics.listeners=http://:9404",
        "default.replication.factor=1",
        "unclean.leader.election.enable=true",
    ];
    check_file(&controller, &[("STORAGE_FORMAT_ARGS", "--standalone")]).assert_has(&[
        "not checked: nodes: ",
        "problem: standalone: ",
        "problem: encryption: listener CONTROLLER://:9093",
        "problem: authentication: listener CONTROLLER://:9093 accepts anonymous clients, which can change all",
        "problem: authorization: super.users contains User:ANONYMOUS",
        "problem: authorization: allow.everyone.if.no.acl.found",
        "advice: http: barnabas.http.listeners serves port 9644",
        "advice: http: barnabas.http.metrics.listeners serves port 9404",
        "problem: controller-defaults: default.replication.factor",
        "problem: controller-defaults: this controller has unclean",
    ]);
    let broker = [
        "listeners=SSL://:9092,SASL_SSL://:9094",
        "inter.broker.listener.name=SSL",
        "ssl.keystore.location=/missing.pem",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
         OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"node\";",
        "barnabas.registry.listeners=http://:8081",
    ];
    check_file(&broker, &[]).assert_has(&[
        "ok: encryption: ",
        "problem: authentication: listener SSL://:9092 accepts anonymous clients;",
        "problem: authentication: Listener SASL_SSL accepts unsigned",
        "problem: certificates: ",
        "advice: http: barnabas.registry.listeners serves port 8081",
    ]);
}
