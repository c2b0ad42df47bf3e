//! The remedies for the mistakes in a node's config file and certificates. No node runs.

use std::process::Command;
use std::time::UNIX_EPOCH;

use rcgen::{CertificateParams, date_time_ymd};
use tests::environment::barnabas_binary;
use tests::secured::TestCa;
use tests::tool::output_of;

use super::super::production::check_file;

/// A controller without findings. `$DIR` stands for the directory of its certificates.
const CONTROLLER: &str = "
node.id=1
process.roles=controller
listeners=CONTROLLER://:9093
advertised.listeners=CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093,other:9093
listener.security.protocol.map=CONTROLLER:SSL
log.dirs=/proc/barnabas
ssl.keystore.type=PEM
ssl.keystore.location=$DIR/node.pem
ssl.truststore.type=PEM
ssl.truststore.location=$DIR/ca.pem
ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=node";

/// The lines that cause a finding, a part of its message, and the lines that the message suggests. Later lines of a
/// file override earlier ones.
const MISTAKES: [(&str, &str, &str); 14] = [
    ("num.partitions=many", "expected an integer", "num.partitions=3"),
    ("ssl.keystore.location=/missing.pem", "/missing.pem", "ssl.keystore.location=$DIR/node.pem"),
    ("log.dirs=/tmp/kafka-logs", "move it to a persistent disk", "log.dirs=/proc/barnabas"),
    (
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT",
        "does not use TLS",
        "listener.security.protocol.map=CONTROLLER:SSL",
    ),
    ("ssl.client.auth=none", "accepts anonymous clients", "ssl.client.auth=required"),
    (
        "authorizer.class.name=",
        "no authorizer is configured",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users=User:ANONYMOUS", "contains User:ANONYMOUS", "super.users=User:CN=node"),
    (
        "super.users=User:admin",
        "Set on all nodes: super.users=User:CN=node;User:admin",
        "super.users=User:CN=node;User:admin",
    ),
    ("ssl.client.auth=none", "Enable authentication on that listener", "ssl.client.auth=required"),
    (
        "allow.everyone.if.no.acl.found=true",
        "add the ACLs, and remove the config",
        "allow.everyone.if.no.acl.found=false",
    ),
    (
        "barnabas.http.listeners=http://:9644",
        "use https://",
        "barnabas.http.listeners=https://:9644",
    ),
    (
        "default.replication.factor=1",
        "set default.replication.factor=3",
        "default.replication.factor=3",
    ),
    ("min.insync.replicas=1", "set min.insync.replicas=2", "min.insync.replicas=2"),
    (
        "unclean.leader.election.enable=true",
        "set it to false on all nodes",
        "unclean.leader.election.enable=false",
    ),
];

/// The config file of [`CONTROLLER`] and its certificates.
struct Files {
    authority: TestCa,
    directory: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = TestCa::new(directory.path());
        let _ = authority.issue("node");
        Self { authority, directory }
    }

    /// Returns the checklist of the file with these additional lines.
    fn check(&self, lines: &str, environment: &[(&str, &str)]) -> String {
        let directory = self.directory.path().display().to_string();
        let text = format!("{CONTROLLER}\n{lines}").replace("$DIR", &directory);
        check_file(&[&text], environment).text
    }

    #[track_caller]
    fn assert_reported(&self, lines: &str, text: &str) {
        let report = self.check(lines, &[]);
        assert!(report.contains(text), "{lines} does not cause {text:?}:\n{report}");
    }

    /// An invalid file would hide the finding, so the node's items must have been evaluated.
    #[track_caller]
    fn assert_gone(&self, lines: &str, text: &str) {
        let report = self.check(lines, &[]);
        assert!(
            report.contains("ok: certificates") && !report.contains(text),
            "{lines}:\n{report}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn the_suggested_configs_end_the_findings_about_a_config_file() {
    let files = Files::new();
    for (mistake, text, remedy) in MISTAKES {
        files.assert_reported(mistake, text);
        files.assert_gone(&format!("{mistake}\n{remedy}"), text);
    }
    files.assert_reported("num.partitons=3", "did you mean num.partitions?");
    files.assert_gone("num.partitions=3", "did you mean");
    let report = files.check("", &[("STORAGE_FORMAT_ARGS", "--standalone")]);
    assert!(report.contains("remove the option"), "{report}");
    files.assert_gone("", "remove the option");

    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let broker = format!(
        "process.roles=broker\nlisteners=CLIENT://:9092\nadvertised.listeners=CLIENT://localhost:9092\n\
         inter.broker.listener.name=CLIENT\nsasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.client.plain.sasl.jaas.config={module} required username=a password=b user_a=b;\n\
         listener.security.protocol.map=CONTROLLER:SSL,CLIENT:"
    );
    files.assert_reported(&format!("{broker}SASL_PLAINTEXT"), "sends passwords in cleartext");
    files.assert_gone(&format!("{broker}SASL_SSL"), "sends passwords in cleartext");
}

/// The lines that turn [`CONTROLLER`] into a broker whose listener `CLIENT` uses OAuth.
const OAUTH_BROKER: &str = "
process.roles=broker
listeners=CLIENT://:9092,INTERNAL://:9094
advertised.listeners=CLIENT://localhost:9092,INTERNAL://localhost:9094
listener.security.protocol.map=CONTROLLER:SSL,INTERNAL:SSL,CLIENT:SASL_SSL
inter.broker.listener.name=INTERNAL
sasl.enabled.mechanisms=OAUTHBEARER";

#[test]
fn checking_the_claims_ends_the_findings_about_an_oauth_listener() {
    let files = Files::new();
    let with_options = |options: &str| {
        format!(
            "{OAUTH_BROKER}\nlistener.name.client.oauthbearer.sasl.jaas.config=\
             org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {options};"
        )
    };
    let signed = |lines: &str| {
        format!("{OAUTH_BROKER}\nsasl.oauthbearer.jwks.endpoint.url=https://idp/keys\n{lines}")
    };
    let strimzi = |options: &str| {
        with_options(&format!(r#"oauth.jwks.endpoint.uri="https://idp/keys" {options}"#))
    };
    let unsigned = with_options(r#"unsecuredLoginStringClaim_sub="node""#);
    let lax = signed(
        "sasl.oauthbearer.allow.unverified.audience=true\nsasl.oauthbearer.allow.unverified.issuer=true",
    );
    let strict = signed(
        "sasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.expected.issuer=https://idp",
    );
    let lax_strimzi = strimzi(r#"oauth.check.issuer="false" oauth.groups.claim="$..roles""#);
    let strict_strimzi = strimzi(
        r#"oauth.valid.issuer.uri="https://idp" oauth.check.audience="true" oauth.client.id="kafka" oauth.groups.claim="$.realm_access.roles""#,
    );
    for (mistake, text, corrected) in [
        (&unsigned, "accepts unsigned OAUTHBEARER tokens", &strict),
        (&lax, "accepts tokens with any aud claim", &strict),
        (&lax, "accepts tokens with any iss claim", &strict),
        (&lax_strimzi, "accepts tokens with any aud claim", &strict_strimzi),
        (&lax_strimzi, "accepts tokens with any iss claim", &strict_strimzi),
        (&lax_strimzi, "cannot evaluate oauth.groups.claim", &strict_strimzi),
    ] {
        files.assert_reported(mistake, text);
        files.assert_gone(corrected, text);
    }
}

#[test]
fn new_files_end_the_findings_about_certificates() {
    let files = Files::new();
    let tomorrow = date_time_ymd(1970, 1, 2) + UNIX_EPOCH.elapsed().unwrap();
    for (not_after, text) in [
        (date_time_ymd(2020, 1, 1), "The certificate expired"),
        (tomorrow, "The certificate expires"),
    ] {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_after = not_after;
        let _ = files.authority.issue_with("node", &params);
        files.assert_reported("", text);
        let _ = files.authority.issue("node");
        files.assert_gone("", text);
    }

    let list = files.authority.revoke_until(&[], 2021);
    let with_list = format!("barnabas.ssl.crl.location={}", list.display());
    files.assert_reported(&with_list, "A revocation list has expired");
    files.authority.revoke(&[]);
    files.assert_gone(&with_list, "A revocation list has expired");

    let renamed = "advertised.listeners=CONTROLLER://kafka.example:9093";
    files.assert_reported(renamed, "includes kafka.example (barnabas certificate)");
    let directory = tempfile::tempdir().unwrap();
    let keystore = directory.path().join("node.pem");
    let mut command = Command::new(barnabas_binary());
    let _ = output_of(
        command.arg("certificate").arg(&keystore).args(["kafka.example", "localhost"]),
        "",
    )
    .ok();
    files.assert_gone(
        &format!("{renamed}\nssl.keystore.location={}", keystore.display()),
        "its certificate is for",
    );
}
