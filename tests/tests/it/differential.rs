//! The differential test harness: runs a scenario on Barnabas and compares its transcript with Apache Kafka's.

mod dedicated;
mod steps;
mod transcript;

use protocol_codec::messages::Request;
use std::fmt::Debug;
use std::sync::OnceLock;
use tests::barnabas::Node;
use tests::client::Client;
use tests::kafka::Kafka;
use tests::secured::AUTHORIZER;

pub(crate) use transcript::{assert_matches_kafka, assert_same};

/// Returns the Kafka broker shared by all scenarios. Each scenario must use its own topic and group names.
fn kafka() -> &'static Kafka {
    static KAFKA: OnceLock<Kafka> = OnceLock::new();
    KAFKA.get_or_init(|| start_shared_kafka(&[]))
}

/// A shared broker runs for long enough to expire groups, which would delete an empty one in the middle of a scenario.
fn start_shared_kafka(configs: &[(&str, &str)]) -> Kafka {
    Kafka::start(&[configs, &[("offsets.retention.check.interval.ms", "86400000")]].concat())
}

/// Runs `scenario` with the bootstrap address of a fresh Barnabas, and asserts that it returns Kafka's transcript.
///
/// The transcript is stored, so it must not contain ports, times or random IDs.
pub(crate) fn compare_with_kafka(scenario: impl Fn(&str) -> String) {
    let node = Node::new();
    let broker = node.start();
    let ours = scenario(&broker.bootstrap());
    broker.stop();
    assert_matches_kafka(&ours, || scenario(&kafka().bootstrap()));
    dedicated::repeat(&ours, &[], &scenario);
}

/// Like [`compare_with_kafka`], with a protocol-level [`Session`] that records the transcript.
pub(crate) fn compare_responses(scenario: impl Fn(&mut Session)) {
    compare_with_kafka(|bootstrap| {
        let mut session = Session::new(bootstrap);
        scenario(&mut session);
        session.transcript
    });
}

/// Configs that enable the authorizer and allow access to resources without ACLs.
pub(crate) const ACL_CONFIGS: &[(&str, &str)] =
    &[("authorizer.class.name", AUTHORIZER), ("allow.everyone.if.no.acl.found", "true")];

/// Like [`compare_with_kafka`], with the authorizer enabled. This Kafka is shared too, so scenarios must create ACLs
/// only for their own topics and groups, never for the cluster.
pub(crate) fn compare_with_acls(scenario: impl Fn(&str) -> String) {
    static KAFKA: OnceLock<Kafka> = OnceLock::new();
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let ours = scenario(&broker.bootstrap());
    broker.stop();
    assert_matches_kafka(&ours, || {
        scenario(&KAFKA.get_or_init(|| start_shared_kafka(ACL_CONFIGS)).bootstrap())
    });
    dedicated::repeat(&ours, ACL_CONFIGS, &scenario);
}

/// Like [`compare_responses`], with the authorizer enabled.
pub(crate) fn compare_acl_responses(scenario: impl Fn(&mut Session)) {
    compare_with_acls(|bootstrap| {
        let mut session = Session::new(bootstrap);
        scenario(&mut session);
        session.transcript
    });
}

/// A client that records responses in a transcript.
pub(crate) struct Session {
    pub(crate) bootstrap: String,
    /// The test name, used in topic names.
    name: String,
    barriers: usize,
    pub(crate) client: Client,
    transcript: String,
    masks: Vec<(String, String)>,
}

impl Session {
    fn new(bootstrap: &str) -> Self {
        let name = std::thread::current().name().unwrap_or("main").to_owned();
        let port = bootstrap.rsplit(':').next().unwrap_or_default();
        Self {
            bootstrap: bootstrap.to_owned(),
            name: name.replace(':', "-"),
            barriers: 0,
            client: Client::connect(bootstrap),
            transcript: String::new(),
            masks: vec![(format!("port: {port}"), "port: PORT".to_owned())],
        }
    }

    /// Replaces `text` with `name` in later transcript entries. Use it for values that differ between runs.
    pub(crate) fn mask(&mut self, text: impl ToString, name: &str) {
        let text = text.to_string();
        assert!(!text.is_empty(), "nothing to mask as {name}");
        self.masks.push((text, name.to_owned()));
    }

    /// Sends a request and records the response.
    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response
    where
        R::Response: Debug,
    {
        let response = self.client.call(version, request);
        self.note(&format!("{} version {version}", R::NAME), &response);
        response
    }

    /// Records a labeled value.
    pub(crate) fn note(&mut self, label: &str, value: &impl Debug) {
        let mut text = format!("{label}: {value:#?}\n");
        for (from, to) in &self.masks {
            text = text.replace(from, to);
        }
        self.transcript += &text;
    }

    /// Records a line verbatim, without a label or masking.
    pub(crate) fn line(&mut self, text: &str) {
        self.transcript += &format!("  {text}\n");
    }
}
