//! The extension point through which an optional feature takes part in the decisions of other commands.

use std::any::Any;

use super::brokers::RegisterBroker;
use super::{Decide, DecisionContext};
use crate::config_rules::ConfigMap;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::TopicImage;

/// The rules that a feature adds to the commands of the core. [`crate::features::ALL`] lists the implementations.
pub trait Feature: Sync {
    /// Checks a change before its records are written.
    ///
    /// # Errors
    /// The change would break the feature. The sender receives the error.
    fn check(&self, _image: &MetadataImage, _proposal: Proposal<'_>) -> Result<(), ApiError> {
        Ok(())
    }

    /// Appends the feature's records to those of a command, which are in `out`. `image` does not include them yet.
    fn observe(&self, image: &MetadataImage, decided: Decided<'_>, out: &mut Vec<MetadataRecord>);
}

/// A change that a [`Feature`] can reject.
#[derive(Clone, Copy)]
pub enum Proposal<'a> {
    Registration(&'a RegisterBroker),
    /// The valid configs of a topic. `existing` is empty if the topic is new.
    TopicConfigs {
        proposed: &'a ConfigMap,
        existing: &'a ConfigMap,
    },
    /// The records with which a client alters the configs of one resource.
    AlteredConfigs(&'a [MetadataRecord]),
    /// A client adds partitions to the topic.
    AddedPartitions(&'a TopicImage),
}

/// Omits the contents, because a config may be a password.
impl std::fmt::Debug for Proposal<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Proposal").finish_non_exhaustive()
    }
}

impl DecisionContext<'_> {
    /// Returns the first objection of a feature.
    pub(crate) fn check(
        &self,
        image: &MetadataImage,
        proposal: Proposal<'_>,
    ) -> Result<(), ApiError> {
        self.features.iter().try_for_each(|feature| feature.check(image, proposal))
    }
}

/// A command of any type, with its outcome.
#[derive(Clone, Copy, Debug)]
pub struct Decided<'a> {
    pub(super) command: &'a dyn Any,
    pub(super) outcome: &'a dyn Any,
    /// The time of the decision, in milliseconds since the Unix epoch.
    pub now_ms: i64,
}

impl<'a> Decided<'a> {
    /// Returns the command and its outcome if the command is a `C`.
    pub fn get<C: Decide>(self) -> Option<(&'a C, &'a C::Outcome)> {
        self.command.downcast_ref().zip(self.outcome.downcast_ref())
    }
}
