//! SCRAM credentials: bootstrap users, and propagation of new users to all brokers before the response.

use protocol_codec::messages::{alter_user_scram_credentials, describe_user_scram_credentials};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};

use crate::api::alter_user_scram_credentials::set;

/// Returns each user with the mechanism and iteration count of each credential.
pub(crate) fn users(client: &mut Client) -> Vec<(String, Vec<(i8, i32)>)> {
    let response = client.call(0, &describe_user_scram_credentials::Request::default());
    assert_eq!(response.error_code, 0);
    let user = |result: describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
        let infos = result.credential_infos.iter();
        (result.user.to_string(), infos.map(|info| (info.mechanism, info.iterations)).collect())
    };
    response.results.into_iter().map(user).collect()
}

#[test]
fn creates_the_configured_bootstrap_users() {
    const KEY: &str = "barnabas.add.scram";
    let first = "SCRAM-SHA-256=[name=admin,password=k-hush],\
                 SCRAM-SHA-512=[name=admin,password=k-hush,iterations=8192]";
    let node = Node::new().with(KEY, first).with("barnabas.log.level", "trace");
    let mut broker = node.start();
    let expected = vec![("admin".to_owned(), vec![(1, 4096), (2, 8192)])];
    assert_eq!(users(&mut Client::connect(&broker.bootstrap())), expected);
    let log = broker.process().output();
    assert!(!log.contains("k-hush"), "the log contains the password");
    broker.stop();

    // An existing user keeps its password, and a newly configured user is added.
    let later = "SCRAM-SHA-256=[name=admin,password=other] SCRAM-SHA-256=[name=late,password=x]";
    let node = node.with(KEY, later);
    let mut broker = node.start();
    let late = ("late".to_owned(), vec![(1, 4096)]);
    assert_eq!(users(&mut Client::connect(&broker.bootstrap())), [expected, vec![late]].concat());
    let log = broker.process().output();
    assert!(log.contains("ignored: admin now has a different password"), "{log}");
    broker.stop();
    let node = node.with(KEY, "admin:k-hush");
    let mut rejected = node.launch();
    assert!(!rejected.process().wait_for_end().success());
    let log = rejected.process().output();
    assert!(log.contains("SCRAM-SHA-512=[name=") && !log.contains("k-hush"), "{log}");
}

/// Scripts create a user and immediately authenticate as that user on any broker.
#[test]
fn new_user_reaches_all_brokers_before_the_response() {
    let cluster = Cluster::start(&[]);
    let mut clients = NODES.map(|id| Client::connect(&cluster.bootstrap_of(id)));
    for number in 0..30 {
        let name = format!("user-{number:02}");
        let upsertions = vec![set(&name, 1, 4096)];
        let request = alter_user_scram_credentials::Request { upsertions, ..Default::default() };
        let response = clients[number % NODES.len()].call(0, &request);
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
        for client in &mut clients {
            assert_eq!(users(client).last().map(|(user, _)| user), Some(&name));
        }
    }
}
