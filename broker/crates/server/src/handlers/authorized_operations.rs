//! What a principal may do, as the bit fields of Metadata, DescribeCluster and DescribeGroups
//! (KIP-430).

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};

use crate::broker::Broker;

/// Everything that can be done to a resource of each kind: Kafka's `AclEntry.supportedOperations`.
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

/// What who sends this request may do to a topic, a group or the cluster.
pub fn of(broker: &Broker, context: &RequestContext, resource: Resource<'_>) -> i32 {
    let operations = match resource {
        Resource::Topic(_) => TOPIC,
        Resource::Group(_) => GROUP,
        Resource::Cluster => CLUSTER,
        Resource::TransactionalId(_) | Resource::DelegationToken(_) | Resource::User(_) => &[],
    };
    let allowed = operations.iter().filter(|one| broker.would_allow(context, **one, resource));
    allowed.fold(0, |bits, operation| bits | 1 << operation.code())
}

/// What he may do to the cluster. Who may not see it learns nothing.
pub fn of_cluster(broker: &Broker, context: &RequestContext) -> i32 {
    if broker.allows(context, Operation::Describe, Resource::Cluster) {
        of(broker, context, Resource::Cluster)
    } else {
        0
    }
}
