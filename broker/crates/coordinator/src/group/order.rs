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
use super::share::states::Errand;
use super::streams::assignor as tasks;
use crate::runtime::owned::owned_str;

/// A task that a group has scheduled.
#[derive(Debug, Clone, PartialEq)]
pub struct Order {
    pub group_id: StrBytes,
    /// The group epoch that the task's input belongs to.
    pub epoch: i32,
    pub question: Question,
}

/// The kind and input of a background task.
#[derive(Debug, Clone, PartialEq)]
pub enum Question {
    /// Assigns partitions to members.
    Partitions(Assignor, Box<assignor::Group>),
    /// Assigns tasks to the members of a streams group.
    Tasks(Box<tasks::Group>),
    /// Resolves each regex to the topics that its subscriber may describe.
    Topics { expressions: Vec<(StrBytes, Viewer)>, image: Arc<MetadataImage> },
    /// Initializes share partitions at their share coordinators.
    Errand(Errand),
}

/// The client whose ACLs apply when the broker resolves a regex subscription.
#[derive(Debug, Clone)]
pub struct Viewer(pub RequestContext);

impl Viewer {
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

impl PartialEq for Viewer {
    fn eq(&self, other: &Self) -> bool {
        self.0.connection.id == other.0.connection.id
    }
}

/// The matching topics of each regex.
pub type Matches = BTreeMap<StrBytes, BTreeSet<StrBytes>>;

/// The result of a background task.
#[derive(Debug, Clone, PartialEq)]
pub enum Solution {
    Partitions(assignor::Assignment),
    Tasks(tasks::Assignment),
    /// The matches and the version of the metadata that they are based on.
    Topics(Matches, i64),
    /// The share partitions that were initialized.
    Begun(Vec<(Uuid, i32)>),
}

impl Question {
    /// Runs a CPU-bound task. `may_describe` returns whether a client may describe a topic.
    pub fn solve(self, sees: impl Fn(&Viewer, &str) -> bool) -> Solution {
        match self {
            Question::Partitions(assignor, group) => Solution::Partitions(assignor.assign(&group)),
            Question::Tasks(group) => Solution::Tasks(tasks::assign(&group)),
            Question::Topics { expressions, image } => {
                let names = image.topics.iter().map(|topic| &topic.name);
                let mut matches =
                    pattern::resolve(expressions.iter().map(|one| one.0.clone()), names);
                let matches = expressions.iter().map(|(expression, viewer)| {
                    let topics = matches.remove(expression).unwrap_or_default().into_iter();
                    let seen = topics.filter(|topic| sees(viewer, topic));
                    (expression.clone(), seen.map(|topic| StrBytes::from(&*topic)).collect())
                });
                let version = i64::try_from(image.last_applied.index).unwrap_or(i64::MAX);
                Solution::Topics(matches.collect(), version)
            }
            // This task needs network I/O, so the caller runs it asynchronously.
            Question::Errand(_) => Solution::Begun(Vec::new()),
        }
    }
}
