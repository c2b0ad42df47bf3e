//! What a machine has others do: compute who gets what, so that a large group holds up no other one, and tell share
//! coordinators of a group.
//!
//! An order carries all that it takes; its result comes back as an event. A partition that is loaded again orders
//! again what it still lacks.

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

#[derive(Debug, Clone, PartialEq)]
pub struct Order {
    pub group_id: StrBytes,
    /// The group's epoch, as this is the question of.
    pub epoch: i32,
    pub question: Question,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Question {
    /// Which member gets which partitions.
    Partitions(Assignor, Box<assignor::Group>),
    /// Which member of a streams group runs which tasks.
    Tasks(Box<tasks::Group>),
    /// Which topics these expressions match, as far as a member that has each may see them.
    Topics { expressions: Vec<(StrBytes, Viewer)>, image: Arc<MetadataImage> },
    /// Something that the coordinators of partitions are to be told of a share group.
    Errand(Errand),
}

/// A client in whose place the broker looks at topics.
#[derive(Debug, Clone)]
pub struct Viewer(pub RequestContext);

impl Viewer {
    pub fn new(context: &RequestContext) -> Self {
        let client_id = context.client_id.as_ref().map(owned_str);
        Self(RequestContext { client_id, ..context.clone() })
    }

    /// The connection's number; a later one has a larger one.
    pub fn connection(&self) -> u64 {
        self.0.connection.id
    }
}

impl PartialEq for Viewer {
    fn eq(&self, other: &Self) -> bool {
        self.0.connection.id == other.0.connection.id
    }
}

/// The topics that an expression matches.
pub type Matches = BTreeMap<StrBytes, BTreeSet<StrBytes>>;

#[derive(Debug, Clone, PartialEq)]
pub enum Solution {
    Partitions(assignor::Assignment),
    Tasks(tasks::Assignment),
    /// With the number of the metadata that they are of.
    Topics(Matches, i64),
    /// The partitions whose coordinators know of the share group now.
    Begun(Vec<(Uuid, i32)>),
}

impl Question {
    /// `sees`: whether a client may see a topic.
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
            // It waits for others, and is done by who takes the orders.
            Question::Errand(_) => Solution::Begun(Vec::new()),
        }
    }
}
