//! SCRAM credentials: bootstrap users, and propagation of new users to all brokers before the response.

use protocol_codec::messages::{alter_user_scram_credentials, describe_user_scram_credentials};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};

use crate::api::alter_user_scram_credentials::set;

/// Returns each user with the mechanism and iteration count of each credential.
pub(crate) fn users(client: &mut Client) -> Vec<(String, Vec<(i8, i32)>)> {
    let answer = client.call(0, &describe_user_scram_credentials::Request::default());
    assert_eq!(answer.error_code, 0);
    let user = |result: describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
        let infos = result.credential_infos.iter();
        (result.user.to_string(), infos.map(|info| (info.mechanism, info.iterations)).collect())
    };
    answer.results.into_iter().map(user).collect()
}

#[test]
fn a_cluster_gets_the_users_that_are_given() {
    const KEY: &str = "barnabas.add.scram";
    let first = "SCRAM-SHA-256=[name=admin,password=k-hush],\
                 SCRAM-SHA-512=[name=admin,password=k-hush,iterations=8192]";
    let node = Node::new().with(KEY, first).with("barnabas.log.level", "trace");
    let mut broker = node.start();
    let expected = vec![("admin".to_owned(), vec![(1, 4096), (2, 8192)])];
    assert_eq!(users(&mut Client::connect(&broker.bootstrap())), expected);
    let said = broker.process().output();
    assert!(!said.contains("k-hush"), "the log contains the password");
    broker.stop();

    // An existing user keeps its password, and a newly configured user is added.
    let later = "SCRAM-SHA-256=[name=admin,password=other] SCRAM-SHA-256=[name=late,password=x]";
    let node = node.with(KEY, later);
    let mut broker = node.start();
    let late = ("late".to_owned(), vec![(1, 4096)]);
    assert_eq!(users(&mut Client::connect(&broker.bootstrap())), [expected, vec![late]].concat());
    let said = broker.process().output();
    assert!(said.contains("ignored: admin now has a different password"), "{said}");
    broker.stop();
    let node = node.with(KEY, "admin:k-hush");
    let mut refused = node.launch();
    assert!(!refused.process().wait_for_end().success());
    let said = refused.process().output();
    assert!(said.contains("SCRAM-SHA-512=[name=") && !said.contains("k-hush"), "{said}");
}

/// Scripts create a user and immediately authenticate as that user on any broker.
#[test]
fn a_new_user_is_known_to_all_brokers_when_his_maker_hears_of_him() {
    let cluster = Cluster::start(&[]);
    let mut clients = NODES.map(|id| Client::connect(&cluster.bootstrap_of(id)));
    for number in 0..30 {
        let name = format!("user-{number:02}");
        let upsertions = vec![set(&name, 1, 4096)];
        let request = alter_user_scram_credentials::Request { upsertions, ..Default::default() };
        let answer = clients[number % NODES.len()].call(0, &request);
        assert_eq!(answer.results[0].error_code, 0, "{answer:?}");
        for client in &mut clients {
            assert_eq!(users(client).last().map(|(user, _)| user), Some(&name));
        }
    }
}
