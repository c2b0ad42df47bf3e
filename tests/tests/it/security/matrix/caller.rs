//! One who asks: an address with rights of its own, and the topic, group and transactional id that its
//! requests name.

use super::facts::facts;
use super::rules::Who;
use protocol_codec::messages::{Request, metadata};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use std::collections::BTreeSet;
use std::fmt::Debug;
use tests::client::Client;
use tests::coordinator::eventually;

/// As much of a request is shown where its answers differ.
const QUESTION_CHARS: usize = 200;

/// What the requests of one caller name.
#[derive(Debug)]
pub(super) struct Own {
    pub(super) topic: StrBytes,
    pub(super) topic_id: Uuid,
    pub(super) group: StrBytes,
    pub(super) transactional_id: StrBytes,
    /// Whose transaction is open, with the topic in it.
    pub(super) open_transactional_id: StrBytes,
}

impl Own {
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

    /// The topic as a request of this version names it: from `since` on by its id.
    pub(super) fn named_since(&self, since: i16, version: i16) -> (StrBytes, Uuid) {
        if version >= since {
            (StrBytes::default(), self.topic_id)
        } else {
            (self.topic.clone(), Uuid::ZERO)
        }
    }

    /// The name of a topic that is not there, below the own one.
    pub(super) fn new_topic(&self, api: &str, version: i16) -> StrBytes {
        StrBytes::from(format!("{}-{api}-{version}", &*self.topic))
    }
}

/// What was asked, and what the answer gave away.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) question: String,
    pub(super) facts: BTreeSet<String>,
}

/// Asks one broker from one address, and notes the answers.
#[derive(Debug)]
pub(super) struct Caller<'a> {
    bootstrap: &'a str,
    who: &'a Who,
    client: Client,
    pub(super) answers: Vec<Answer>,
}

impl<'a> Caller<'a> {
    pub(super) fn connect(bootstrap: &'a str, who: &'a Who) -> Self {
        let client = Client::connect_from(who.address, bootstrap);
        Self { bootstrap, who, client, answers: Vec::new() }
    }

    /// Asks until this is so, and notes nothing.
    pub(super) fn wait<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        is_so: impl Fn(&R::Response) -> bool,
    ) {
        let so = eventually(|| is_so(&self.client.call(version, request)).then_some(()));
        assert!(so.is_some(), "{} {version} never met the condition", R::NAME);
    }

    /// If the last answer says that this topic is deleted, waits until the broker knows: in Kafka it hears of it
    /// after the client.
    pub(super) fn wait_for_deletion(&self, topic: &StrBytes) {
        let last = self.answers.last().expect("a previous request");
        if !last.facts.contains("error_code: 0") {
            return;
        }
        let named =
            metadata::MetadataRequestTopic { name: Some(topic.clone()), ..Default::default() };
        // Who asks for a topic that is gone would have it made again.
        let request = metadata::Request {
            topics: Some(vec![named]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        // Who set the rules sees everything.
        let mut operator = Client::connect(self.bootstrap);
        let is_gone = |answer: metadata::Response| answer.topics[0].error_code == unknown;
        let gone = eventually(|| is_gone(operator.call(12, &request)).then_some(()));
        assert!(gone.is_some(), "{topic:?} was never deleted");
    }

    pub(super) fn ask<R: Request + Debug>(&mut self, version: i16, request: &R)
    where
        R::Response: Debug,
    {
        let ask = || Some(self.try_ask(version, request)).filter(|text| !is_loading(text));
        let text = eventually(ask).expect("a coordinator that has loaded");
        let request: String = format!("{request:?}").chars().take(QUESTION_CHARS).collect();
        let question = format!("{} {version} {request}", R::NAME);
        // So that the answers of all can be compared.
        let facts = facts(&text.replace(&self.who.name, "OWN"));
        self.answers.push(Answer { question, facts });
    }

    fn try_ask<R: Request>(&mut self, version: i16, request: &R) -> String
    where
        R::Response: Debug,
    {
        let answer = self.client.try_call(version, request);
        if answer.is_none() {
            self.client = Client::connect_from(self.who.address, self.bootstrap);
        }
        answer.map_or("closed: the connection".to_owned(), |answer| format!("{answer:#?}"))
    }
}

/// Kafka's coordinators load a partition when they are first asked about it.
fn is_loading(answer: &str) -> bool {
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    answer.contains(&format!("error_code: {loading},"))
}
