//! The authorized-operations bit fields of Metadata, DescribeCluster and DescribeGroups responses (KIP-430).

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};

use crate::broker::Broker;

/// The operations that each resource type supports, as in Kafka's `AclEntry.supportedOperations`.
const TOPIC: &[Operation] = &[
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];
const GROUP: &[Operation] = &[
    Operation::Read,
    Operation::Delete,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];
const CLUSTER: &[Operation] = &[
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// Returns the bit field of operations that the client may perform on a topic, a group or the cluster.
pub fn for_resource(broker: &Broker, context: &RequestContext, resource: Resource<'_>) -> i32 {
    let operations = match resource {
        Resource::Topic(_) => TOPIC,
        Resource::Group(_) => GROUP,
        Resource::Cluster => CLUSTER,
        Resource::TransactionalId(_) | Resource::DelegationToken(_) | Resource::User(_) => &[],
    };
    let allowed = operations.iter().filter(|op| broker.would_allow(context, **op, resource));
    allowed.fold(0, |bits, operation| bits | 1 << operation.code())
}

/// Returns the bit field of operations that the client may perform on the cluster, or 0 without Describe permission.
pub fn for_cluster(broker: &Broker, context: &RequestContext) -> i32 {
    if broker.allows(context, Operation::Describe, Resource::Cluster) {
        for_resource(broker, context, Resource::Cluster)
    } else {
        0
    }
}
