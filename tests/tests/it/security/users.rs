//! SCRAM credentials: bootstrap users, and propagation of new users to all brokers before the response.

use std::num::NonZeroU32;

use node_common::scram::ScramMechanism;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    alter_user_scram_credentials, describe_user_scram_credentials, metadata, sasl_authenticate,
    sasl_handshake,
};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::secured::Secured;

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

/// Returns an authenticated connection, or `None` if the broker rejects the password.
fn plain_login(bootstrap: &str, user: &str, password: &str) -> Option<Client> {
    let mut client = Client::connect(bootstrap);
    assert_eq!(
        client.call(1, &sasl_handshake::Request { mechanism: "PLAIN".into() }).error_code,
        0
    );
    let auth_bytes = format!("\0{user}\0{password}").into();
    let error_code = client.call(2, &sasl_authenticate::Request { auth_bytes }).error_code;
    assert!([0, ErrorCode::SaslAuthenticationFailed.code()].contains(&error_code));
    (error_code == 0).then_some(client)
}

#[test]
fn plain_accepts_stored_users_if_enabled() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let node = secured.node().with("barnabas.add.scram", "SCRAM-SHA-256=[name=erin,password=e]");
    let bootstrap = node.bootstrap();
    let broker = node.start();
    assert!(plain_login(&bootstrap, "erin", "e").is_none());
    broker.stop();

    let node = node.with("barnabas.sasl.plain.scram.users", "true");
    let _broker = node.start();
    assert!(plain_login(&bootstrap, "erin", "e").is_some());
    let mut admin = Client::connect_as(&secured.admin(), &bootstrap);
    let mut set_password = |password: &str| {
        let mut user = set("dave", 2, 4096);
        let iterations = NonZeroU32::new(4096).unwrap();
        user.salted_password =
            ScramMechanism::Sha512.salted_password(password, &user.salt, iterations).into();
        let request =
            alter_user_scram_credentials::Request { upsertions: vec![user], ..Default::default() };
        assert_eq!(admin.call(0, &request).results[0].error_code, 0);
    };
    set_password("first");
    let mut dave = plain_login(&bootstrap, "dave", "first").unwrap();
    set_password("second");
    assert!(plain_login(&bootstrap, "dave", "first").is_none());
    assert!(plain_login(&bootstrap, "dave", "second").is_some());
    assert!(dave.try_call(1, &metadata::Request::default()).is_some());

    let deletions = vec![alter_user_scram_credentials::ScramCredentialDeletion {
        name: "dave".into(),
        mechanism: 2,
    }];
    let request = alter_user_scram_credentials::Request { deletions, ..Default::default() };
    assert_eq!(admin.call(0, &request).results[0].error_code, 0);
    assert!(dave.try_call(1, &metadata::Request::default()).is_none());
    assert!(plain_login(&bootstrap, "dave", "second").is_none());
}
