//! Diagnoses an unreachable broker by querying the rest of the cluster. A stopped broker is also fenced. If it is not
//! fenced, its advertised address is probably wrong for this client.

use std::time::Duration;

use broker_admin::brokers;
use broker_client::ClientError;
use broker_client::cluster::{Cluster, ClusterError};
use node_common::address::Address;
use protocol_codec::messages::describe_cluster::{self, DescribeClusterBroker};
use tokio::time::timeout;

use super::failure::Failure;

/// A short timeout, because the user has already waited for the failed request.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(2);

const NO_CONTROLLER: &str = "the cluster has no active controller because too few voters are running; start the stopped \
     nodes, which barnabas cluster status lists";

/// Improves the advice of a retriable failure with the cluster's view of its brokers.
pub(super) async fn explain(cluster: &Cluster, failure: Failure) -> Failure {
    let Some(cause) =
        failure.cause.as_deref().filter(|cause| cause.is_transient_or_unknown_topic())
    else {
        return failure;
    };
    let result = timeout(DIAGNOSIS_TIMEOUT, brokers::describe(cluster)).await;
    let Ok(Ok(response)) = result else { return failure };
    let advice = diagnose(cause, &response).or(failure.advice);
    Failure { advice, ..failure }
}

fn diagnose(cause: &ClusterError, response: &describe_cluster::Response) -> Option<String> {
    // Without an active controller, stopped brokers are not fenced.
    if response.controller_id < 0 {
        return Some(NO_CONTROLLER.to_owned());
    }
    let is_affected = |broker: &&DescribeClusterBroker| match cause {
        ClusterError::NoSuchBroker(id) => broker.broker_id == *id,
        ClusterError::Call(
            ClientError::Unreachable { peer, .. } | ClientError::Disconnected { peer, .. },
        ) => is_at(broker, peer),
        _ => false,
    };
    let id = response.brokers.iter().filter(|broker| broker.is_fenced).find(is_affected)?.broker_id;
    Some(format!(
        "broker {id} is offline; start it, or check its log if it is running (barnabas cluster \
         status shows the affected partitions)"
    ))
}

fn is_at(broker: &DescribeClusterBroker, address: &Address) -> bool {
    *broker.host == *address.host && broker.port == i32::from(address.port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advises_starting_a_fenced_broker() {
        let broker = |broker_id, is_fenced| DescribeClusterBroker {
            broker_id,
            host: "kafka".into(),
            port: broker_id,
            is_fenced,
            ..Default::default()
        };
        let brokers = vec![broker(1, false), broker(2, true)];
        let mut response =
            describe_cluster::Response { brokers, controller_id: 1, ..Default::default() };
        let unreachable = |port| {
            let peer = Address::new("kafka", port);
            ClusterError::Call(ClientError::Unreachable { peer, reason: "refused".into() })
        };
        for cause in [unreachable(2), ClusterError::NoSuchBroker(2)] {
            assert!(
                diagnose(&cause, &response).unwrap().starts_with("broker 2 is offline"),
                "{cause}"
            );
        }
        // Broker 1 is not fenced, and broker 3 is not registered.
        for cause in [unreachable(1), ClusterError::NoSuchBroker(3)] {
            assert_eq!(diagnose(&cause, &response), None, "{cause}");
        }
        response.controller_id = -1;
        assert_eq!(diagnose(&unreachable(1), &response).as_deref(), Some(NO_CONTROLLER));
    }
}
