//! Configs that are equivalent to those of public Ansible, Puppet, Helm and operator deployments, in KRaft mode.
//!
//! Kafka 4.4 starts with each file in `deployments/` and serves the same commands, except that it needs the JAR file of
//! a metrics reporter. `%NAME%` stands for a port or a path, and a comment can set `KAFKA_OPTS`.

use std::path::PathBuf;
use std::process::Command;

use tests::environment::barnabas_binary;
use tests::ports::free_port;
use tests::process::Process;
use tests::secured::{Access, Secured};
use tests::tool::output_of;

#[test]
#[ignore = "needs Java and OpenSSL; run ./test full"]
fn public_deployment_templates_work_unchanged() {
    let secured = Secured::new("SASL_SSL");
    let authority = secured.authority();
    let plain = secured.admin();
    let node = authority.certificate("node");
    let stores = [
        ("%JKS%", node.jks()),
        ("%PKCS12%", node.pkcs12()),
        ("%TRUSTSTORE%", authority.truststore("JKS")),
    ];
    let scram = plain.clone().with_mechanism("SCRAM-SHA-512");
    let mut mutual_tls = plain.clone();
    "SSL".clone_into(&mut mutual_tls.protocol);
    mutual_tls.login = None;
    mutual_tls.certificate = Some(authority.certificate("admin").pem());
    check(include_str!("deployments/ansible.properties"), &stores, Some(&plain));
    check(include_str!("deployments/charm.properties"), &stores, Some(&scram));
    check(include_str!("deployments/koperator.properties"), &stores, Some(&mutual_tls));
    check(include_str!("deployments/kubeblocks.properties"), &stores, None);
    check(include_str!("deployments/puppet.properties"), &stores, Some(&mutual_tls));
}

/// Starts a node from `template`, and passes a record through a consumer group.
fn check(template: &str, stores: &[(&str, PathBuf)], access: Option<&Access>) {
    let directory = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut properties = [include_str!("deployments/base.properties"), template]
        .concat()
        .replace("%CLIENT%", &port.to_string())
        .replace("%INTERNAL%", &free_port().to_string())
        .replace("%CONTROLLER%", &free_port().to_string())
        .replace("%DATA%", directory.path().to_str().unwrap());
    for (name, path) in stores {
        properties = properties.replace(*name, path.to_str().unwrap());
    }
    let file = directory.path().join("server.properties");
    std::fs::write(&file, properties).unwrap();
    let options = template.lines().find_map(|line| line.strip_prefix("# KAFKA_OPTS="));
    let mut server = Command::new(barnabas_binary());
    server.arg("server").arg(&file).env("KAFKA_OPTS", options.unwrap_or_default());
    let broker = Process::start("barnabas", &mut server);
    let _ = broker.wait_for_line("Kafka Server started");
    let cli = |args: &str, input: &str| {
        let mut command = Command::new(barnabas_binary());
        command.args(args.split(' ')).arg("-b").arg(format!("localhost:{port}"));
        if let Some(access) = access {
            command.arg("-F").arg(access.file());
        }
        output_of(&mut command, input)
    };
    let _ = cli("topic create t", "").ok();
    let _ = cli("produce t", "record\n").ok();
    assert_eq!(cli("consume t -g g --from start -n 1", "").ok().trim(), "record");
    let allows_deletion = !template.contains("delete.topic.enable=false");
    assert_eq!(cli("topic delete t --yes", "").success, allows_deletion);
}
