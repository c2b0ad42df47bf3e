//! Administrative changes that would grant or keep more access than the operator expects.

use std::process::Command;

use tests::barnabas::{Barnabas, Node};
use tests::environment::barnabas_binary;
use tests::secured::{AUTHORIZER, Secured, password};
use tests::tool::{ToolOutput, output_of};

/// A node whose users all have SCRAM passwords. `admin` and `carol` are super users, but only the first exists.
struct Scram {
    broker: Barnabas,
    secured: Secured,
    _node: Node,
}

impl Scram {
    fn start(properties: &[(&str, &str)]) -> Self {
        let admin = format!("SCRAM-SHA-512=[name=admin,password={}]", password("admin"));
        let node = Node::new();
        let listeners = format!("SASL_PLAINTEXT://{}", node.bootstrap());
        let mut node = node
            .with("listeners", &listeners)
            .with("sasl.enabled.mechanisms", "SCRAM-SHA-512")
            .with("authorizer.class.name", AUTHORIZER)
            .with("super.users", "User:admin;User:carol")
            .with("barnabas.add.scram", &admin);
        properties.iter().for_each(|(key, value)| node.set(key, value));
        Self { broker: node.start(), secured: Secured::new("SASL_PLAINTEXT"), _node: node }
    }

    fn run_as(&self, user: &str, args: &str, input: &str) -> ToolOutput {
        let file = self.secured.access(user).with_mechanism("SCRAM-SHA-512").file();
        let mut command = Command::new(barnabas_binary());
        command.args(args.split(' ')).args(["-b", &self.broker.bootstrap(), "-F"]).arg(file);
        output_of(&mut command, input)
    }

    fn run(&self, args: &str) -> String {
        self.run_as("admin", args, "").ok()
    }

    fn create(&self, user: &str) {
        let _ = self.run_as("admin", &format!("user create {user}"), &password(user)).ok();
    }

    /// Gives `alice` a permission, replaces her, and returns whether her successor has it.
    fn is_inherited(&self) -> bool {
        self.create("alice");
        self.run("acl create --principal alice --operation Describe --topic letters");
        assert!(self.run_as("alice", "topic list", "").ok().contains("letters"));
        let deleted = self.run_as("admin", "user delete alice --yes", "");
        assert!(deleted.success && deleted.stderr.contains("letters"), "{deleted:?}");
        self.create("alice");
        self.run_as("alice", "topic list", "").ok().contains("letters")
    }
}

#[test]
fn a_new_user_inherits_no_permission_unless_the_operator_keeps_the_acls() {
    let mut node = Scram::start(&[]);
    node.run("topic create letters");
    node.run("acl create --principal alice --deny --operation Read --topic secrets");
    node.run("acl create --principal bob --operation Read --topic public");
    assert!(!node.is_inherited());
    let acls = node.run("acl list");
    assert!(
        acls.contains("secrets") && acls.contains("public") && !acls.contains("letters"),
        "{acls}"
    );
    let _ = node.broker.process().wait_for_line("by deleting its user");

    node.run("config set --all-brokers barnabas.acl.keep.for.deleted.users=true");
    node.run("user delete alice --yes");
    assert!(node.is_inherited());
}

#[test]
fn deleting_a_user_does_not_open_its_topic_to_everyone() {
    let node = Scram::start(&[("allow.everyone.if.no.acl.found", "true")]);
    node.run("topic create letters");
    node.create("alice");
    node.create("bob");
    node.run("acl create --principal alice --operation Read --topic letters");
    let deleted = node.run_as("admin", "user delete alice --yes", "");
    assert!(deleted.stderr.contains("acl delete --principal User:alice"), "{deleted:?}");
    assert!(!node.run_as("bob", "topic list", "").ok().contains("letters"));
}

#[test]
fn the_only_super_user_is_deleted_only_once_there_is_another() {
    let node = Scram::start(&[]);
    let error = node.run_as("admin", "user delete admin --yes", "").failed();
    assert!(error.contains("the only super user with a password"), "{error}");
    let _ = node.run_as("admin", "user create carol --mechanism SCRAM-SHA-256", "disabled").ok();
    let _ = node.run_as("admin", "user delete admin --yes", "").failed();
    node.run("user delete carol --yes");
    node.create("carol");
    let _ = node.run_as("carol", "user delete admin --yes", "").ok();
}

#[test]
fn a_dry_run_warns_that_a_super_user_may_not_be_deleted() {
    let node = Scram::start(&[]);
    node.create("alice");
    for (user, is_super) in [("admin", true), ("alice", false)] {
        let plan = node.run_as("admin", &format!("user delete {user} --dry-run"), "");
        assert!(plan.success, "{plan:?}");
        assert_eq!(plan.stderr.contains("refuses to delete it unless"), is_super, "{plan:?}");
    }
}

#[test]
fn a_deny_acl_that_can_match_nothing_is_rejected() {
    let node = Scram::start(&[]);
    let deny = |args: &str| {
        node.run_as("admin", &format!("acl create --deny --operation Read {args}"), "")
    };
    for (args, fix) in [
        ("--principal alice --topic t --host localhost", "use an address"),
        ("--principal alice --topic t --host 0.0.0.0", "use an address"),
        ("--principal alice,bob --topic t", "use one name"),
        ("--principal alice --topic t,u", "name one resource"),
        ("--principal alice --topic orders*", "use a prefixed pattern"),
    ] {
        let error = deny(args).failed();
        assert!(error.contains("would deny nothing") && error.contains(fix), "{error}");
    }
    assert!(!node.run("acl list").contains("alice"));
    for args in ["--topic t --host ::1", "--topic * --host 10.0.0.0/8", "--group g*"] {
        let _ = deny(&format!("--principal alice {args}")).ok();
    }
}
