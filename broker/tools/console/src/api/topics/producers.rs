//! Lists the clients that have recently written to a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use broker_data_plane::broker::Broker;
use protocol_codec::messages::describe_load::Request;
use serde::Serialize;

use crate::api::deadline::PART_TIMEOUT;
use crate::api::nodes;
use crate::error::ApiError;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct TopicProducers {
    /// `None` if the user lacks Describe permission on the cluster or the topic.
    producers: Option<Vec<Producer>>,
    /// The brokers that did not report their producers.
    failed_brokers: Vec<i32>,
}

/// The names are `None` in the row that sums the producers beyond the limit of a broker. Rates are per second.
#[derive(Debug, Default, Serialize)]
struct Producer {
    principal: Option<String>,
    client_id: Option<String>,
    address: Option<String>,
    records_in: f64,
    bytes_in: f64,
    last_write_ms: i64,
}

pub(super) async fn producers(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Path(topic): Path<String>,
) -> Result<Json<TopicProducers>, ApiError> {
    let cluster = user.cluster.monitoring();
    let (online, mut failed_brokers) = nodes::online_and_fenced(cluster, &broker).await?;
    // A broker without a replica may have been a leader within the last hour.
    let request = Request { producers_of: Some(topic.into()), ..Default::default() };
    let requests = online.into_iter().map(|id| (id, request.clone())).collect();
    let mut producers = BTreeMap::new();
    for (id, result) in cluster.send_to_each_within(requests, PART_TIMEOUT).await {
        let Ok(response) = result else {
            failed_brokers.push(id);
            continue;
        };
        let Some(rows) = response.producers else {
            return Ok(Json(TopicProducers { producers: None, failed_brokers: Vec::new() }));
        };
        for row in rows {
            let names = [row.principal, row.client_id, row.address];
            let names = names.map(|name| name.as_deref().map(str::to_owned));
            let sum = producers.entry(names).or_insert_with_key(|names| {
                let [principal, client_id, address] = names.clone();
                Producer { principal, client_id, address, ..Producer::default() }
            });
            sum.records_in += row.records_in;
            sum.bytes_in += row.bytes_in;
            sum.last_write_ms = sum.last_write_ms.max(row.last_write_ms);
        }
    }
    Ok(Json(TopicProducers { producers: Some(producers.into_values().collect()), failed_brokers }))
}
