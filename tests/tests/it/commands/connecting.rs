//! The connection options and profiles, against secured listeners.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use tests::barnabas::Node;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::secured::Secured;
use tests::tool::{ToolOutput, output_of};

/// A user of the CLI, with a private config directory.
struct Operator {
    home: TempDir,
}

impl Operator {
    fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap() }
    }

    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(barnabas_binary());
        command.env("XDG_CONFIG_HOME", self.home.path()).env_remove("BARNABAS_PROFILE");
        command.current_dir(self.home.path()).args(args.split_whitespace());
        command
    }

    fn run(&self, args: &str) -> ToolOutput {
        output_of(&mut self.command(args), "")
    }

    #[track_caller]
    fn assert_fails(&self, args: &str, expected: &[&str]) {
        let message = self.run(args).failed();
        assert!(expected.iter().all(|part| message.contains(part)), "{args}: {message}");
        assert!(!message.contains("-secret"), "{args}: {message}");
    }
}

/// Runs `barnabas` on a pseudo-terminal, enters `password` at the prompt and returns the terminal's contents.
fn enter_password(args: &str, password: &str) -> String {
    let line = format!("echo record | {} {args}", barnabas_binary().display());
    let mut script = Command::new("script");
    script.args(["-qec", &line, "/dev/null"]).env("SHELL", "/bin/sh");
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    let mut screen = child.stdout.take().unwrap();
    let mut shown = String::new();
    while !(shown.contains("Password for") && shown.ends_with(": ")) {
        let mut byte = [0];
        assert_eq!(screen.read(&mut byte).unwrap(), 1, "there was no prompt: {shown}");
        shown.push(char::from(byte[0]));
    }
    writeln!(keyboard, "{password}").unwrap();
    screen.read_to_string(&mut shown).unwrap();
    assert!(child.wait().unwrap().success(), "{shown}");
    shown
}

#[test]
#[ignore = "needs script; run ./test full"]
fn authenticates_over_tls_with_options_files_and_profiles() {
    let secured = Secured::new("SASL_SSL").with_authorizer();
    let node = secured.node();
    let broker = node.start();
    let operator = Operator::new();
    let address = broker.bootstrap();
    let ca = secured.authority().pem().display().to_string();
    let tls = format!("-b {address} --tls-ca {ca}");

    // An empty config file hides the credentials of the local node.
    operator.assert_fails(&format!("topic list -b {address} -F /dev/null"), &["requires TLS"]);
    operator.assert_fails(&format!("topic list -b {address} --tls"), &["--tls-ca FILE"]);
    for command in ["topic list", "cluster status", "health --ready"] {
        let expected = ["requires SASL authentication (PLAIN, SCRAM-SHA-256", "--user NAME"];
        operator.assert_fails(&format!("{command} {tls}"), &expected);
    }
    operator.assert_fails(&format!("topic list {tls} --user admin"), &["BARNABAS_PASSWORD"]);
    operator.assert_fails(
        &format!("topic list {tls} --user admin --password wrong-secret"),
        &["authentication as admin failed", "tried SCRAM-SHA-512, SCRAM-SHA-256, PLAIN"],
    );

    // The administrator has only a PLAIN password, which an unverified server must not get.
    let admin = format!("{tls} --user admin --password admin-secret");
    let _ = operator.run(&format!("topic create letters {admin}")).ok();
    let _ = operator.run(&format!("health --ready {admin}")).ok();
    for unverified in ["tls.insecure_skip_verify=true", "ssl.endpoint.identification.algorithm="] {
        let args = format!("topic list {admin} -X {unverified}");
        operator.assert_fails(&args, &["only with --sasl-mechanism PLAIN"]);
    }

    let shown = enter_password(&format!("produce letters {tls} --user admin"), "admin-secret");
    assert!(shown.contains("1 record written") && !shown.contains("admin-secret"), "{shown}");

    let librdkafka = secured.admin().librdkafka().into_iter();
    let lines: Vec<String> = librdkafka.map(|(key, value)| format!("{key}={value}\n")).collect();
    let file = format!("metadata.broker.list={address}\nacks=all\n{}", lines.concat());
    fs::write(operator.home.path().join("kcat.conf"), file).unwrap();
    for options in [
        "-F kcat.conf".to_owned(),
        format!("-b {address} {}", secured.admin().kcat()),
        format!("-X brokers={address} -X tls.ca={ca} -X user=admin -X pass=admin-secret"),
    ] {
        assert_eq!(operator.run(&format!("consume letters {options}")).ok(), "record\n");
    }

    let acl = "acl create --principal alice --operation Describe --topic letters";
    operator.assert_fails(&format!("user create bob {tls} --password new"), &["--password-file"]);
    let added = operator.run(&format!("{acl} {tls} --user admin --password admin-secret"));
    assert!(added.ok().contains("User:alice"));

    fs::copy(&ca, operator.home.path().join("ca.pem")).unwrap();
    check_profiles(&operator, &address);
    broker.stop();
}

fn check_profiles(operator: &Operator, address: &str) {
    let create = format!("profile create prod -b {address} --tls-ca ca.pem --user admin");
    let created = output_of(operator.command(&create).env("BARNABAS_PASSWORD", "admin-secret"), "");
    assert!(created.stderr.starts_with("Created profile prod, with the password"), "{created:?}");
    let file = operator.home.path().join("barnabas/profiles/prod.properties");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    operator.assert_fails(&create, &["already exists"]);
    operator.assert_fails("profile create bad -b h:1 --tls-ca missing.pem", &["missing.pem"]);
    operator.assert_fails("profile use bad", &["available profiles: prod"]);

    assert_eq!(operator.run("profile use prod").stderr, "Selected profile prod.\n");
    for args in
        ["profile describe", "profile describe prod --json", "profile list", "profile list --json"]
    {
        let shown = operator.run(args).ok();
        assert!(shown.contains(address) && !shown.contains("admin-secret"), "{args}: {shown}");
    }
    // The CA's relative path must still work in another directory.
    let consumed = output_of(operator.command("consume letters").current_dir("/"), "");
    assert_eq!(consumed.ok(), "record\n");
    operator.assert_fails("consume letters --user bob", &["user bob needs a password"]);
    operator.assert_fails("consume letters --user bob --password bob-secret", &["not authorized"]);
    // With -b, the profile's credentials are not used.
    let other_cluster = format!("topic list -b {address} --tls-ca ca.pem");
    operator.assert_fails(&other_cluster, &["requires SASL authentication"]);

    operator.assert_fails("profile delete prod", &["--yes"]);
    assert_eq!(operator.run("profile delete prod --yes").stderr, "Deleted profile prod.\n");
    operator.assert_fails("profile describe", &["no profile is selected"]);
    assert!(!file.exists());
}

#[test]
fn selects_scram_but_never_plain_without_tls() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let node = secured.node();
    let broker = node.start();
    let operator = Operator::new();
    let address = broker.bootstrap();
    let admin = format!("-b {address} --user admin --password admin-secret");
    operator.assert_fails(&format!("topic list {admin}"), &["only with --sasl-mechanism PLAIN"]);
    operator.assert_fails(&format!("topic list {admin} --tls"), &["does not use TLS"]);

    let add = format!("user create dave --mechanism SCRAM-SHA-256 {admin} --sasl-mechanism plain");
    assert_eq!(
        output_of(&mut operator.command(&add), "dave-secret").stderr,
        "Created user dave.\n"
    );
    let mut list = operator.command(&format!("user list -b {address}"));
    list.env("BARNABAS_USER", "dave").env("BARNABAS_PASSWORD", "dave-secret");
    wait_until("dave can authenticate", || output_of(&mut list, "").success.then_some(()));
    list.env("BARNABAS_PASSWORD", "wrong");
    assert!(output_of(&mut list, "").failed().contains("authentication as dave failed"));
    broker.stop();

    let node = Node::new();
    let broker = node.start();
    let args = format!("topic list -b {} --user admin --password admin-secret", broker.bootstrap());
    operator.assert_fails(&args, &["does not use SASL"]);
    broker.stop();
}

#[test]
fn presents_a_client_certificate() {
    let secured = Secured::new("SSL");
    let node = secured.node();
    let broker = node.start();
    let operator = Operator::new();
    let ca = secured.authority();
    let list = format!("topic list -b {} --tls-ca {}", broker.bootstrap(), ca.pem().display());
    operator.assert_fails(&list, &["--tls-cert FILE"]);
    let certificate = ca.certificate("admin").pem();
    let _ = operator.run(&format!("{list} --tls-cert {}", certificate.display())).ok();
    let args = format!("topic list -b {} {}", broker.bootstrap(), secured.admin().kcat());
    let _ = operator.run(&args).ok();

    // The key file also contains a certificate, which must not replace the one in `--tls-cert`.
    let args =
        format!("{list} --tls-cert {} --tls-key {}", ca.pem().display(), certificate.display());
    operator.assert_fails(&args, &["does not match its private key"]);
    broker.stop();
}
