//! Background tasks of the group state machine: assignors, regex resolution and share state initialization.
//!
//! They run outside the shard, so that a large group does not block others. A task carries all its input, and its
//! result comes back as an event. A reloaded partition schedules any missing tasks again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use broker_security::context::RequestContext;
use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use super::assignor;
use super::assignor::Assign as _;
use super::pattern;
use super::task_assignor;
use crate::runtime::budget::Owner;
use crate::runtime::owned::owned_str;
use crate::share::coordinator::event::StateRequest;

/// A task that a group has scheduled.
#[derive(Debug, Clone, PartialEq)]
pub struct BackgroundTask {
    pub group_id: StrBytes,
    /// The group epoch that the task's input belongs to.
    pub epoch: i32,
    pub spec: TaskSpec,
    /// The principal whose request scheduled the task, or else the last one that added state to the group.
    pub owner: Owner,
}

/// The kind and input of a background task.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskSpec {
    /// Assigns partitions to members.
    Partitions(Assignor, Box<assignor::GroupSpec>),
    /// Assigns tasks to the members of a streams group.
    Tasks(Box<task_assignor::StreamsGroupSpec>),
    /// Resolves each regex to the topics that its subscriber may describe.
    Topics { expressions: Vec<(StrBytes, Subscriber)>, image: Arc<MetadataImage> },
    /// Initializes share partitions at their share coordinators.
    ShareState(ShareStateUpdate),
}

/// The requests to send to the share coordinators, by topic ID and partition.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareStateUpdate {
    pub partitions: Vec<(Uuid, i32, StateRequest)>,
    /// The requests to send only if the share coordinator has lost the state of their partition.
    pub repairs: Vec<(Uuid, i32, StateRequest)>,
}

/// The client whose ACLs apply when the broker resolves a regex subscription.
#[derive(Debug, Clone)]
pub struct Subscriber(pub RequestContext);

impl Subscriber {
    /// Copies the client's identity out of a request.
    pub fn new(context: &RequestContext) -> Self {
        let client_id = context.client_id.as_ref().map(owned_str);
        Self(RequestContext { client_id, ..context.clone() })
    }

    /// Returns the connection number, which increases with each new connection.
    pub fn connection(&self) -> u64 {
        self.0.connection.id
    }
}

impl PartialEq for Subscriber {
    fn eq(&self, other: &Self) -> bool {
        self.0.connection.id == other.0.connection.id
    }
}

/// The matching topics of each regex.
pub type RegexMatches = BTreeMap<StrBytes, BTreeSet<StrBytes>>;

/// The result of a background task.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskResult {
    Partitions(assignor::Assignment),
    Tasks(task_assignor::Assignment),
    /// The matches and the version of the metadata that they are based on.
    Topics(RegexMatches, i64),
    /// The share partitions that were initialized.
    Initialized(Vec<(Uuid, i32)>),
}

impl TaskSpec {
    /// Runs a CPU-bound task. `may_describe` returns whether a client may describe a topic.
    pub fn run(self, may_describe: impl Fn(&Subscriber, &str) -> bool) -> TaskResult {
        match self {
            TaskSpec::Partitions(assignor, group) => {
                TaskResult::Partitions(assignor.assign(&group))
            }
            TaskSpec::Tasks(group) => TaskResult::Tasks(task_assignor::assign(&group)),
            TaskSpec::Topics { expressions, image } => {
                let names = image.topics.iter().map(|topic| &topic.name);
                let mut matches =
                    pattern::resolve(expressions.iter().map(|entry| entry.0.clone()), names);
                let matches = expressions.iter().map(|(expression, subscriber)| {
                    let topics = matches.remove(expression).unwrap_or_default().into_iter();
                    let visible = topics.filter(|topic| may_describe(subscriber, topic));
                    (expression.clone(), visible.map(|topic| StrBytes::from(&*topic)).collect())
                });
                let version = i64::try_from(image.last_applied.index).unwrap_or(i64::MAX);
                TaskResult::Topics(matches.collect(), version)
            }
            // This task needs network I/O, so the caller runs it asynchronously.
            TaskSpec::ShareState(_) => TaskResult::Initialized(Vec::new()),
        }
    }
}
