//! The seam for authorisation.
//!
//! The request wrapper asks where one resource decides over a whole request (the cluster, a group),
//! handlers ask for what they are about to touch or to show, with Kafka's operations and answers; the
//! rows of [`crate::dispatch`] say which. Without `authorizer.class.name` everything is allowed.

use std::fmt::Debug;
use std::time::Instant;

use broker_common::prometheus::exposition::Exposition;
use controller::MetadataImage;
use protocol_codec::ErrorCode;

use crate::context::RequestContext;

/// What is done to a resource: Kafka's `AclOperation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Operation {
    Read = 3,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

/// What it is done to: Kafka's `ResourceType`, and the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    DelegationToken(&'a str),
    /// A principal as text, `User:alice`: whom delegation tokens are made for.
    User(&'a str),
}

/// A kind of resource, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

/// The name of the one cluster that requests are about.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// What a denial means, which decides whether the audit log names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// The client asked for this resource, and is refused.
    Act,
    /// The client asked for what there is, and does not see this one.
    Filter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Allowed,
    Denied,
}

/// Decides who may do what. Asked on the request path: it must not block.
pub trait Authorizer: Debug + Send + Sync {
    /// `request` says who asks, from where, and by which API.
    fn authorize(
        &self,
        request: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        purpose: Purpose,
    ) -> Decision;

    /// Whether who asks may do this to any one resource of a kind, such as write to some topic.
    fn authorize_any(
        &self,
        request: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> Decision;

    /// Hears what the cluster has agreed on, before anybody else acts by it; for the first time once this
    /// node knows what the others know.
    fn follow(&self, _: &MetadataImage) {}

    /// Writes what `/metrics` says of it.
    fn collect(&self, _now: Instant, _: &mut Exposition) {}
}

/// Everybody may do everything.
#[derive(Clone, Copy, Debug)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &RequestContext, _: Operation, _: Resource<'_>, _: Purpose) -> Decision {
        Decision::Allowed
    }

    fn authorize_any(&self, _: &RequestContext, _: Operation, _: ResourceType) -> Decision {
        Decision::Allowed
    }
}

impl Operation {
    pub const ALL: [Self; 13] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
        Self::CreateTokens,
        Self::DescribeTokens,
        Self::TwoPhaseCommit,
    ];

    /// Kafka's number for it.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl ResourceType {
    pub const ALL: [Self; 6] = [
        Self::Topic,
        Self::Group,
        Self::Cluster,
        Self::TransactionalId,
        Self::DelegationToken,
        Self::User,
    ];

    /// Kafka's number for it.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl Resource<'_> {
    pub fn kind(&self) -> ResourceType {
        match self {
            Self::Cluster => ResourceType::Cluster,
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
            Self::DelegationToken(_) => ResourceType::DelegationToken,
            Self::User(_) => ResourceType::User,
        }
    }

    /// Kafka's words for one who may not.
    pub fn denied_message(&self) -> &'static str {
        match self {
            Self::Cluster => "Cluster authorization failed.",
            Self::Topic(_) => "Topic authorization failed.",
            Self::Group(_) => "Group authorization failed.",
            Self::TransactionalId(_) => "Transactional Id authorization failed.",
            Self::DelegationToken(_) | Self::User(_) => "Delegation Token authorization failed.",
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Cluster => CLUSTER_NAME,
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::DelegationToken(name)
            | Self::User(name) => name,
        }
    }

    /// Kafka's code for one who may not.
    pub fn denied(&self) -> ErrorCode {
        match self {
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken(_) | Self::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }
}
