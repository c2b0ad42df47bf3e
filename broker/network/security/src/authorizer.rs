//! The `Authorizer` trait and Kafka's ACL operations and resource types.
//!
//! The dispatcher authorizes requests that depend on one resource, such as the cluster or a group. Otherwise the
//! handler authorizes each resource, with Kafka's operations and error codes. The table in `broker_data_plane::api` shows
//! which applies. Without `authorizer.class.name`, everything is allowed.

use std::fmt::Debug;
use std::time::Instant;

use controller::MetadataImage;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::ErrorCode;

use crate::context::RequestContext;

/// An operation on a resource (Kafka's `AclOperation`).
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

/// A resource to authorize: its type and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    DelegationToken(&'a str),
    /// The owner of delegation tokens, as a principal string such as `User:alice`.
    User(&'a str),
}

/// The type of a resource, with Kafka's wire values.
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

/// The fixed name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The purpose of an authorization check, which determines its level in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// The client named this resource, and gets an error if it is denied.
    Act,
    /// The client lists resources, and a denied one is omitted.
    Filter,
}

/// The result of an authorization check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Allowed,
    Denied,
}

/// Authorizes operations. It runs on the request path and must not block.
pub trait Authorizer: Debug + Send + Sync {
    /// Authorizes one operation. `request` provides the principal, the host and the API.
    fn authorize(
        &self,
        request: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
        purpose: Purpose,
    ) -> Decision;

    /// Authorizes an operation on at least one resource of a type, such as writing to any topic.
    fn authorize_any(
        &self,
        request: &RequestContext,
        operation: Operation,
        kind: ResourceType,
    ) -> Decision;

    /// Receives each new metadata image before the rest of the broker does. The first call happens once this node has
    /// caught up with the quorum.
    fn on_metadata_update(&self, _: &MetadataImage) {}

    /// Writes the authorizer's metrics for `/metrics`.
    fn collect(&self, _now: Instant, _: &mut Exposition) {}
}

/// The authorizer that allows everything.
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
    /// All operations that can be authorized.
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

    /// Returns the wire value.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl ResourceType {
    /// All resource types.
    pub const ALL: [Self; 6] = [
        Self::Topic,
        Self::Group,
        Self::Cluster,
        Self::TransactionalId,
        Self::DelegationToken,
        Self::User,
    ];

    /// Returns the wire value.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl Resource<'_> {
    /// Returns the resource type.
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

    /// Returns Kafka's error message for a denial.
    pub fn denied_message(&self) -> &'static str {
        match self {
            Self::Cluster => "Cluster authorization failed.",
            Self::Topic(_) => "Topic authorization failed.",
            Self::Group(_) => "Group authorization failed.",
            Self::TransactionalId(_) => "Transactional Id authorization failed.",
            Self::DelegationToken(_) | Self::User(_) => "Delegation Token authorization failed.",
        }
    }

    /// Returns the name that ACLs are matched against.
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

    /// Returns Kafka's error code for a denial.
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
