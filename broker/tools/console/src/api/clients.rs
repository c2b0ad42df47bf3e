//! `GET /api/clients`: the clients of all brokers, with the load that they cause.

use axum::Json;
use axum::extract::Query;
use broker_admin::clients::{self, ClientList, ClientQuery};
use broker_security::Operation;
use serde::Deserialize;

use super::ApiError;
use super::permissions::on_cluster;
use crate::user::ConsoleUser;

/// The number of clients that a response names.
const CLIENTS_MAX: usize = 500;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ListQuery {
    by_principal: bool,
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(ListQuery { by_principal }): Query<ListQuery>,
) -> Result<Json<ClientList>, ApiError> {
    let query = ClientQuery { principal: None, by_principal, limit: CLIENTS_MAX, rank: None };
    let list = clients::list(user.cluster.monitoring(), &query).await;
    list.map(Json).map_err(on_cluster(&user, Operation::Describe))
}
