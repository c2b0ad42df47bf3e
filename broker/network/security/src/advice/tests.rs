//! Tests of the security warnings at startup.

use broker_config::Sources;
use broker_config::bootstrap_users;
use controller::{LogPosition, MetadataImage, MetadataRecord, apply};

use super::*;

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=\"node\" password=\"n\" user_node=\"n\" user_admin=\"a\";";

/// Returns one existing user with the password `hush`, and one deleted user.
fn users() -> ScramImage {
    let existing = bootstrap_users::parse("SCRAM-SHA-512=[name=scram,password=hush]").unwrap();
    let removed = MetadataRecord::RemoveUserScramCredential { user: "gone".into(), mechanism: 2 };
    let records = [MetadataRecord::UserScramCredential(existing[0].credential()), removed];
    let position = LogPosition { index: 1, term: 1 };
    apply(&MetadataImage::default(), position, &records).unwrap().scram
}

/// Returns the warnings for a node with these overrides.
fn warnings(more: &[&str]) -> String {
    advice(&config(more), &NodeTls::default(), &users()).join("\n")
}

/// Returns the config of a cluster node with two SASL/PLAIN listeners, plus the given overrides.
fn config(more: &[&str]) -> BrokerConfig {
    let jaas = |listener: &str| format!("listener.name.{listener}.plain.sasl.jaas.config={PLAIN}");
    let mut overrides = vec![
        "listeners=CLIENTS://localhost:9092,OPEN://localhost:9095,CONTROLLER://localhost:9093".to_owned(),
        "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"
            .to_owned(),
        "inter.broker.listener.name=CLIENTS".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        "controller.quorum.voters=1@localhost:9093,2@localhost:9193,3@localhost:9293".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "sasl.mechanism.inter.broker.protocol=PLAIN".to_owned(),
        "sasl.mechanism.controller.protocol=PLAIN".to_owned(),
        jaas("clients"),
        jaas("controller"),
    ];
    overrides.extend(more.iter().map(|entry| (*entry).to_owned()));
    BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
}

#[test]
fn warns_if_node_is_not_a_super_user() {
    let missing = warnings(&[AUTHORIZER, "super.users=User:admin"]);
    assert!(missing.contains("authenticates as User:node on listener CLIENTS"), "{missing}");
    assert!(missing.contains("on listener CONTROLLER"), "{missing}");
    assert!(missing.contains("super.users=User:admin;User:node"), "{missing}");
    assert_eq!(warnings(&[AUTHORIZER, "super.users=User:admin;User:node"]), "");
    assert_eq!(
        warnings(&["authorizer.class.name=", "super.users=User:admin"]),
        "",
        "without an authorizer it does not matter"
    );
    let open =
        "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT";
    let anonymous = warnings(&[AUTHORIZER, "super.users=User:node", open]);
    assert!(anonymous.contains("as User:ANONYMOUS on listener CONTROLLER"), "{anonymous}");
}

/// Such a node would wait for its peers forever, although it can reach them.
#[test]
fn detects_unauthorized_quorum_principal() {
    let unknown = |more: &[&str]| unauthorized_quorum_principal(&config(more), &NodeTls::default());
    assert_eq!(unknown(&[AUTHORIZER, "super.users=User:admin"]), Some(Principal::user("node")));
    assert_eq!(unknown(&[AUTHORIZER, "super.users=User:admin;User:node"]), None);
    assert_eq!(unknown(&[]), None);
}

#[test]
fn warns_about_anonymous_super_user() {
    let output = warnings(&[AUTHORIZER, "super.users=User:node;User:ANONYMOUS"]);
    assert!(
        output.contains("any client that can reach OPEN://localhost:9095 has full access"),
        "{output}"
    );
    let open =
        "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT";
    let output = warnings(&[AUTHORIZER, "super.users=User:node;User:ANONYMOUS", open]);
    assert!(output.contains("CONTROLLER://localhost:9093 has full access"), "{output}");
}

#[test]
fn warns_about_super_users_without_credentials() {
    let users = "super.users=User:node;User:admin;User:scram;User:ghost";
    let plain = warnings(&[AUTHORIZER, users]);
    assert!(plain.contains("no client can authenticate as User:ghost, User:scram"), "{plain}");
    assert!(plain.contains("Add user_ghost="), "{plain}");
    const SCRAM: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512";
    let scram = warnings(&[AUTHORIZER, users, SCRAM]);
    assert!(scram.contains("no client can authenticate as User:ghost:"), "{scram}");
    assert!(scram.contains("Set barnabas.add.scram=SCRAM-SHA-512=[name=ghost,"), "{scram}");
    let first = "barnabas.add.scram=SCRAM-SHA-512=[name=ghost,password=boo]";
    assert_eq!(warnings(&[AUTHORIZER, users, SCRAM, first]), "");
    let gone = warnings(&[AUTHORIZER, "super.users=User:node;User:gone", SCRAM]);
    assert!(gone.contains("add another user to super.users and barnabas.add.scram"), "{gone}");
}

#[test]
fn warns_about_stale_bootstrap_users() {
    let first = |user: &str| warnings(&[&format!("barnabas.add.scram=SCRAM-SHA-512=[{user}]")]);
    assert_eq!(first("name=scram,password=hush"), "");
    assert_eq!(first("name=new,password=x"), "");
    let changed = first("name=scram,password=old");
    assert!(changed.contains("ignored: scram now has a different password"), "{changed}");
    assert!(!changed.contains("old"), "{changed}");
    let gone = first("name=gone,password=x");
    assert!(gone.contains("gone was deleted") && gone.contains("user create gone"), "{gone}");
}

#[test]
fn warns_about_cleartext_passwords() {
    let local = "listeners=CLIENTS://:9092,OPEN://localhost:9095,CONTROLLER://localhost:9093";
    assert!(warnings(&[local]).contains("sends passwords in cleartext"));
    assert_eq!(warnings(&[]), "");
}
