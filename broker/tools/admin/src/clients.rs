//! Lists the clients of a cluster with the load that they cause. Only Barnabas brokers report it.

use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use node_common::client_load::{CLIENT_ID_BYTES_MAX, ClientTable};
use node_common::principal::Principal;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::describe_load::{ClientLoad, Request};
use protocol_codec::{ApiKey, ErrorCode, StrBytes};
use serde::Serialize;

use crate::brokers;

/// A broker that takes longer to respond is reported as missing.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The selection and order of a list of clients.
#[derive(Clone, Debug)]
pub struct ClientQuery {
    /// Selects the clients of one principal.
    pub principal: Option<Principal>,
    /// Whether to sum all clients of a principal in one row, which has no client ID and no address.
    pub by_principal: bool,
    /// The number of clients to name. The others are summed by principal and address, in at most twice as many rows
    /// plus one.
    pub limit: usize,
    /// Returns the amount by which the rows are ranked. `None` keeps the clients with the largest share of any kind of
    /// load, and orders them by bytes.
    pub rank: Option<fn(&ClientLoad) -> f64>,
}

/// The clients of a cluster, highest load first.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClientList {
    pub clients: Vec<Client>,
    /// The brokers whose clients the list omits.
    pub missing_brokers: Vec<MissingBroker>,
}

/// A broker that did not report its clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingBroker {
    pub broker: i32,
    pub error: String,
}

/// The load of one client on all brokers. Rates are per second, during the last 20 to 40 seconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Client {
    /// Each of the three names is `None` in a row that sums several clients.
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub address: Option<String>,
    /// The name and version from ApiVersions (KIP-511), or `(several)`.
    pub software: Option<String>,
    pub connections: i32,
    /// This field and the next five are rates.
    pub new_connections: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub requests: f64,
    /// Responses with at least one error code.
    pub errors: f64,
    /// The throttle times that were imposed on all connections, so it can exceed 1000.
    pub throttle_ms: f64,
    /// The key of a quota that the client has exceeded.
    pub exceeded_quota: Option<String>,
    pub last_error: Option<LastError>,
    /// The entity whose quota would limit this client: its user, or the client ID of an anonymous client. `None` if the row
    /// identifies neither.
    pub quota_entity: Option<QuotaEntity>,
}

/// A user or a client ID, for which a quota can be set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QuotaEntity {
    /// `user` or `client-id`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub name: String,
}

/// The latest error in a response to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LastError {
    /// Kafka's name, such as `TOPIC_AUTHORIZATION_FAILED`.
    pub error: String,
    /// Kafka's name, such as `Produce`.
    pub api: String,
    /// The time in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// Returns the clients of all brokers, without the brokers themselves.
///
/// # Errors
/// The user lacks Describe permission on the cluster, or no broker reports its clients.
pub async fn list(cluster: &Cluster, query: &ClientQuery) -> Result<ClientList, ClusterError> {
    let metadata = cluster.retry(|| cluster.metadata(Some(&[]))).await?;
    let request = Request { include_clients: true, ..Default::default() };
    let requests = metadata.brokers.iter().map(|it| (it.node_id, request.clone())).collect();
    let (results, fenced) =
        tokio::join!(cluster.send_to_each_within(requests, TIMEOUT), brokers::fenced(cluster));
    let principal = query.principal.as_ref().map(ToString::to_string);
    let mut table = ClientTable::default();
    let mut errors = Vec::new();
    let queried = results.len();
    for (broker, result) in results {
        let code = ErrorCode::ClusterAuthorizationFailed;
        let rows = match result {
            Ok(response) => {
                response.clients.ok_or(ClusterError::Rejected { code, message: None })?
            }
            Err(error) => {
                errors.push((broker, error));
                continue;
            }
        };
        for mut row in rows {
            if query.by_principal {
                row.client_id = None;
                row.address = None;
            }
            if principal.is_none() || principal.as_deref() == row.principal.as_deref() {
                table.add(row);
            }
        }
    }
    if let Some((_, error)) = errors.first().filter(|_| errors.len() == queried) {
        return Err(error.clone());
    }
    let offline = fenced?.into_iter().map(|broker| broker.broker_id);
    let offline = offline.filter(|id| metadata.brokers.iter().all(|it| it.node_id != *id));
    errors.extend(offline.map(|id| (id, ClusterError::NoSuchBroker(id))));
    let missing = |(broker, error): &(i32, ClusterError)| MissingBroker {
        broker: *broker,
        error: error.to_string(),
    };
    Ok(ClientList {
        clients: ranked(table, query),
        missing_brokers: errors.iter().map(missing).collect(),
    })
}

/// Returns the bytes in and out per second.
fn bytes(row: &ClientLoad) -> f64 {
    row.bytes_in + row.bytes_out
}

fn ranked(mut table: ClientTable, query: &ClientQuery) -> Vec<Client> {
    match query.rank {
        Some(rank) => table.fold_by(query.limit, 0.0, &rank),
        None => table.fold(query.limit, 0.0),
    }
    let rank = query.rank.unwrap_or(bytes);
    let mut rows: Vec<&ClientLoad> = table.rows().collect();
    rows.order_by(|a, b| rank(b).total_cmp(&rank(a)));
    rows.into_iter().map(client).collect()
}

fn client(row: &ClientLoad) -> Client {
    let name = |name: &Option<StrBytes>| name.as_deref().map(str::to_owned);
    let text = |text: &StrBytes| (!text.is_empty()).then(|| text.to_string());
    let error = row.last_error;
    let api = row.last_error_api;
    Client {
        principal: name(&row.principal),
        client_id: name(&row.client_id),
        address: name(&row.address),
        software: text(&row.software),
        connections: row.connections,
        new_connections: row.new_connections,
        bytes_in: row.bytes_in,
        bytes_out: row.bytes_out,
        requests: row.requests,
        errors: row.errors,
        throttle_ms: row.throttle_ms,
        exceeded_quota: text(&row.quota),
        last_error: (error != 0).then(|| LastError {
            error: ErrorCode::from_code(error).map_or(error.to_string(), |it| it.name().into()),
            api: ApiKey::from_code(api).map_or(api.to_string(), |it| it.name().into()),
            time_ms: row.last_error_time_ms,
        }),
        quota_entity: quota_entity(row),
    }
}

fn quota_entity(row: &ClientLoad) -> Option<QuotaEntity> {
    let principal = Principal::parse(row.principal.as_deref()?)?;
    let (kind, name) = if principal == Principal::anonymous() {
        // No quota matches an empty ID, and a truncated one would be wrong.
        let complete = 1..=CLIENT_ID_BYTES_MAX - size_of::<char>();
        ("client-id", row.client_id.as_deref().filter(|id| complete.contains(&id.len()))?)
    } else {
        ("user", &*principal.name)
    };
    Some(QuotaEntity { kind, name: name.to_owned() })
}
