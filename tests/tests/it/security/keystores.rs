//! A generated matrix of keystores from the JDK, OpenSSL and Bouncy Castle, and keystores with several keys.

use std::fs;
use std::process::Command;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use tests::barnabas::Node;
use tests::cluster::NODES;
use tests::environment::bouncy_castle;
use tests::java::java;
use tests::ports::free_port;
use tests::secured::Secured;
use tests::tool::output_of;

/// Creates a chain and OpenSSL's part of the matrix. Each store also has a previous CA with the issuer's subject.
const RECIPES: &str = r#"
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
$new -subj /CN=root -keyout root.key -out root.crt
for name in previous current; do
    $new -subj /CN=intermediate -CA root.crt -CAkey root.key -keyout $name.key -out $name.crt
done
$new -subj /CN=localhost -CA current.crt -CAkey current.key -addext basicConstraints=CA:FALSE \
    -addext subjectAltName=DNS:localhost -keyout node.key -out node.crt
cat previous.crt current.crt > both.crt
mkdir matrix
cat node.key node.crt both.crt > matrix/openssl-pem
export='openssl pkcs12 -export -name node -inkey node.key -in node.crt -passout pass:secret'
$export -certfile current.crt -out source.p12
export="$export -certfile both.crt"
$export -out matrix/openssl-default
$export -legacy -out matrix/openssl-legacy
$export -nomac -out matrix/openssl-nomac
$export -noiter -nomaciter -out matrix/openssl-noiter
$export -keypbe NONE -certpbe NONE -out matrix/openssl-plain
$export -keypbe aes-128-cbc -certpbe des-ede3-cbc -macalg sha512 -out matrix/openssl-mixed
"#;

#[test]
#[ignore = "needs Java and OpenSSL; run ./test full"]
fn every_generated_keystore_serves_a_verifiable_chain() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let _ = output_of(Command::new("sh").args(["-exc", RECIPES]).current_dir(path), "").ok();
    let _ = output_of(java(&bouncy_castle(), "Keystores.java").current_dir(path), "").ok();

    let mut node = Node::new().with("ssl.keystore.password", "secret");
    let mut listeners = vec![format!("PLAINTEXT://{}", node.bootstrap())];
    let mut protocols = vec!["PLAINTEXT:PLAINTEXT".to_owned()];
    let mut served = Vec::new();
    for (index, file) in fs::read_dir(path.join("matrix")).unwrap().enumerate() {
        let file = file.unwrap().path().display().to_string();
        let address = format!("127.0.0.1:{}", free_port());
        listeners.push(format!("L{index}://{address}"));
        protocols.push(format!("L{index}:SSL"));
        node.set(&format!("listener.name.l{index}.ssl.keystore.location"), &file);
        if file.ends_with("-keypass") {
            node.set(&format!("listener.name.l{index}.ssl.key.password"), "another");
        }
        served.push((file, address));
    }
    assert_eq!(served.len(), 16);
    node.set("listeners", &listeners.join(","));
    node.set("listener.security.protocol.map", &protocols.join(","));
    node.set("inter.broker.listener.name", "PLAINTEXT");
    let _running = node.start();
    for (file, address) in served {
        let mut client = Command::new("openssl");
        client.args([
            "s_client",
            "-verify_return_error",
            "-CAfile",
            "root.crt",
            "-connect",
            &address,
        ]);
        let output = output_of(client.current_dir(path), "");
        assert!(output.success, "{file}: {}", output.stderr);
    }
}

#[test]
fn separate_server_and_client_keys_form_a_cluster() {
    let secured = Secured::new("SSL").with("ssl.keymanager.algorithm", "PKIX");
    let usages = [ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let entries = usages.map(|usage| {
        let mut params =
            CertificateParams::new(["localhost", "127.0.0.1"].map(str::to_owned)).unwrap();
        params.extended_key_usages = vec![usage];
        fs::read_to_string(secured.authority().issue_with("node", &params).pem()).unwrap()
    });
    fs::write(secured.authority().certificate("node").pem(), entries.concat()).unwrap();
    let mut cluster = secured.cluster();
    cluster.start_all();
    cluster.stop_together(&NODES);
}
