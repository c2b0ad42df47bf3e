//! A client with its own IP address and permissions, and the topic, group and transactional ID that it uses.

use super::facts::facts;
use super::rules::CallerIdentity;
use protocol_codec::messages::{Request, metadata};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use std::collections::BTreeSet;
use std::fmt::Debug;
use tests::client::Client;
use tests::coordinator::eventually;

/// The resources that one caller's requests refer to.
#[derive(Debug)]
pub(super) struct OwnResources {
    pub(super) topic: StrBytes,
    pub(super) topic_id: Uuid,
    pub(super) group: StrBytes,
    pub(super) transactional_id: StrBytes,
    /// A transactional ID with an open transaction that includes the topic.
    pub(super) open_transactional_id: StrBytes,
}

impl OwnResources {
    pub(super) fn of(caller: &str) -> Self {
        let named = |kind: &str| StrBytes::from(format!("{kind}-{caller}"));
        Self {
            topic: named("topic"),
            topic_id: Uuid::ZERO,
            group: named("group"),
            transactional_id: named("id"),
            open_transactional_id: StrBytes::from(format!("{}-open", &*named("id"))),
        }
    }

    /// Returns the topic's name, or its ID if `version` is at least `since`.
    pub(super) fn named_since(&self, since: i16, version: i16) -> (StrBytes, Uuid) {
        if version >= since {
            (StrBytes::default(), self.topic_id)
        } else {
            (self.topic.clone(), Uuid::ZERO)
        }
    }

    /// Returns the name of a nonexistent topic that has the caller's topic as a prefix.
    pub(super) fn new_topic(&self, api: &str, version: i16) -> StrBytes {
        StrBytes::from(format!("{}-{api}-{version}", &*self.topic))
    }
}

/// A request's API and version, and the facts that its response revealed.
#[derive(Debug)]
pub(super) struct Observation {
    pub(super) request: String,
    pub(super) facts: BTreeSet<String>,
}

/// Sends requests to one broker from one address, and records the responses.
#[derive(Debug)]
pub(super) struct Caller<'a> {
    bootstrap: &'a str,
    identity: &'a CallerIdentity,
    client: Client,
    pub(super) responses: Vec<Observation>,
}

impl<'a> Caller<'a> {
    pub(super) fn connect(bootstrap: &'a str, identity: &'a CallerIdentity) -> Self {
        let client = identity.connect(bootstrap);
        Self { bootstrap, identity, client, responses: Vec::new() }
    }

    /// Repeats a request until `condition` holds, without recording it.
    pub(super) fn wait<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        condition: impl Fn(&R::Response) -> bool,
    ) {
        let met = eventually(|| condition(&self.client.call(version, request)).then_some(()));
        assert!(met.is_some(), "{} {version} never met the condition", R::NAME);
    }

    /// If the last response reports a successful deletion, waits until the broker has applied it. Kafka does that only
    /// after it has responded.
    pub(super) fn wait_for_deletion(&self, topic: &StrBytes) {
        let last = self.responses.last().expect("a previous request");
        if !last.facts.contains("error_code: 0") {
            return;
        }
        let named =
            metadata::MetadataRequestTopic { name: Some(topic.clone()), ..Default::default() };
        // Auto-creation would recreate the topic.
        let request = metadata::Request {
            topics: Some(vec![named]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        // The operator's address has all permissions.
        let mut operator = Client::connect(self.bootstrap);
        let is_gone = |response: metadata::Response| response.topics[0].error_code == unknown;
        let gone = eventually(|| is_gone(operator.call(12, &request)).then_some(()));
        assert!(gone.is_some(), "{topic:?} was never deleted");
    }

    pub(super) fn call<R: Request>(&mut self, version: i16, request: &R)
    where
        R::Response: Debug,
    {
        let attempt = || Some(self.try_call(version, request)).filter(|text| !is_loading(text));
        let text = eventually(attempt).expect("a coordinator that has loaded");
        // Masking the caller's name makes the responses of different callers comparable.
        let facts = facts(&text.replace(&self.identity.name, "OWN"));
        self.responses.push(Observation { request: format!("{} {version}", R::NAME), facts });
    }

    fn try_call<R: Request>(&mut self, version: i16, request: &R) -> String
    where
        R::Response: Debug,
    {
        let response = self.client.try_call(version, request);
        if response.is_none() {
            self.client = self.identity.connect(self.bootstrap);
        }
        response.map_or("closed: the connection".to_owned(), |response| format!("{response:#?}"))
    }
}

/// Kafka's coordinators load a partition on its first request.
fn is_loading(response: &str) -> bool {
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    response.contains(&format!("error_code: {loading},"))
}
