//! The metadata of the optional features, whose brokers' side is in `broker/features`.
//!
//! Each module has a feature's commands and decisions, and the rules that it adds to other commands as a [`Feature`].
//! Its submodule `image` has the feature's records and its part of the [`MetadataImage`](crate::MetadataImage). The core
//! may read that submodule, but reaches the decisions only through [`ALL`].

pub mod balancer;
pub mod mirror;
pub(crate) mod restore;
pub mod tier;

use crate::state::Feature;

/// All features, in the order in which they check a change and append their records.
pub const ALL: &[&dyn Feature] = &[&tier::Tiering, &mirror::Mirroring, &balancer::Balancing];
