//! Lists, creates and deletes SCRAM users, and changes their passwords.
//!
//! A password arrives only in a request body. The types that hold one do not implement `Debug`.

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use broker_admin::users::{self, DEFAULT_ITERATIONS, User};
use broker_security::Operation;
use node_common::scram::ScramMechanism;
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::paging::{Counts, PageQuery};
use super::permissions::on_cluster;
use crate::user::{ConsoleUser, Editor};

/// The page size.
const USERS_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct UserList {
    users: Vec<User>,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PasswordRequest {
    name: String,
    password: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteRequest {
    name: String,
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(query): Query<PageQuery>,
) -> Result<Json<UserList>, ApiError> {
    let all =
        users::list(&user.cluster, None).await.map_err(on_cluster(&user, Operation::Describe))?;
    let (users, counts) = query.page(all, USERS_MAX, |entry| entry.name.clone());
    Ok(Json(UserList { users, counts }))
}

/// Creates a credential for each mechanism, so that any client can authenticate.
pub(super) async fn create(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(request): Json<PasswordRequest>,
) -> Result<Json<()>, ApiError> {
    let PasswordRequest { name, password } = request.validated()?;
    if find(&user, &name).await?.is_some() {
        let message = format!("user {name} already exists; change its password instead");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    for mechanism in ScramMechanism::ALL {
        users::set_password(&cluster, &name, mechanism, DEFAULT_ITERATIONS, &password)
            .await
            .map_err(on_cluster(&user, Operation::Alter))?;
    }
    Ok(Json(()))
}

pub(super) async fn change_password(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(request): Json<PasswordRequest>,
) -> Result<Json<()>, ApiError> {
    let PasswordRequest { name, password } = request.validated()?;
    let existing = existing(&user, &name).await?;
    let changed = users::change_password(&cluster, &existing, &password).await;
    changed.map(Json).map_err(on_cluster(&user, Operation::Alter))
}

pub(super) async fn delete(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(DeleteRequest { name }): Json<DeleteRequest>,
) -> Result<Json<()>, ApiError> {
    let existing = existing(&user, &name).await?;
    users::remove(&cluster, &existing).await.map(Json).map_err(on_cluster(&user, Operation::Alter))
}

impl PasswordRequest {
    fn validated(self) -> Result<Self, ApiError> {
        if self.name.is_empty() || self.password.is_empty() {
            return Err(ApiError::bad_request("the user name and the password must not be empty"));
        }
        Ok(self)
    }
}

async fn find(user: &ConsoleUser, name: &str) -> Result<Option<User>, ApiError> {
    let found = users::list(&user.cluster, Some(name)).await;
    Ok(found.map_err(on_cluster(user, Operation::Describe))?.pop())
}

async fn existing(user: &ConsoleUser, name: &str) -> Result<User, ApiError> {
    let found = find(user, name).await?;
    found.ok_or_else(|| ApiError::not_found(format!("user {name} does not exist")))
}
