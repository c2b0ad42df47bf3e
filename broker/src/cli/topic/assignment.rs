//! Parses the explicit replica assignments of `topic create`, `topic alter` and `kafka-topics`.

/// The replicas of consecutive partitions. The first replica of a partition is its preferred leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::cli) struct ReplicaAssignment(pub(in crate::cli) Vec<Vec<i32>>);

/// Parses the syntax of `kafka-topics.sh`: commas separate partitions, and colons separate broker IDs. The controller
/// validates the brokers.
pub(in crate::cli) fn parse_assignment(text: &str) -> Result<ReplicaAssignment, String> {
    let broker = |id: &str| {
        id.trim().parse::<i32>().map_err(|_| {
            format!(
                "'{id}' is not a broker ID; expected a list such as 1:2,2:3, which places one \
                 partition on brokers 1 and 2 and the next one on brokers 2 and 3"
            )
        })
    };
    let replicas = |ids: &str| ids.split(':').map(broker).collect::<Result<Vec<i32>, String>>();
    text.split(',').map(replicas).collect::<Result<_, _>>().map(ReplicaAssignment)
}
