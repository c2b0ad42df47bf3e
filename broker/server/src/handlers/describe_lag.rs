//! DescribeLag: returns the lag at given offsets. Like ListOffsets, it reveals timestamps to clients with `Describe`.

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::describe_lag::{Request, Response};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> Response {
    // Brokers have ClusterAction instead of per-topic permissions.
    let is_client = !broker.is_visible(context, Operation::ClusterAction, Resource::Cluster);
    if is_client {
        for query in &mut request.partitions {
            if !broker.allows(context, Operation::Describe, Resource::Topic(&query.topic)) {
                query.offsets.clear();
            }
        }
    }
    let client = is_client.then(|| context.connection.principal());
    Box::pin(broker.lag().measure(&request, client)).await
}
