//! Entry points of the local share coordinator, for partition leaders and the group coordinator.

use controller::ApiError;
use protocol_codec::ErrorCode;
use tokio::time::timeout;

use super::ShareCoordinator;
use super::event::{Event, StateRequest, StateResponse, StateSummary};
use super::stamp::Stamp;
use crate::runtime::await_reply;
use crate::share::key::ShareKey;
use crate::share::state::PersistedState;

impl ShareCoordinator {
    /// Returns a share partition's state epoch and state, and fences earlier leaders.
    ///
    /// # Errors
    /// The state is uninitialized, the request is fenced, or the coordinator is unavailable.
    pub async fn read(
        &self,
        key: &ShareKey,
        leader_epoch: i32,
        stamp: Option<Stamp>,
    ) -> Result<(i32, PersistedState), ApiError> {
        match self.call(key, StateRequest::Read { leader_epoch }, stamp).await? {
            StateResponse::State(state) => state,
            StateResponse::Done(_) | StateResponse::Summary(_) => {
                Err(ErrorCode::UnknownServerError.into())
            }
        }
    }

    /// Applies an initialize, write or delete request.
    ///
    /// # Errors
    /// The request is invalid or fenced, or the coordinator is unavailable.
    pub async fn change(
        &self,
        key: &ShareKey,
        request: StateRequest,
        stamp: Option<Stamp>,
    ) -> Result<(), ApiError> {
        match self.call(key, request, stamp).await? {
            StateResponse::Done(done) => done,
            StateResponse::State(_) | StateResponse::Summary(_) => {
                Err(ErrorCode::UnknownServerError.into())
            }
        }
    }

    /// Returns a share partition's summary.
    ///
    /// # Errors
    /// The partition is unknown, or the coordinator is unavailable.
    pub async fn summarize(&self, key: &ShareKey) -> Result<StateSummary, ApiError> {
        match self.call(key, StateRequest::Summarize, None).await? {
            StateResponse::Summary(summary) => summary,
            StateResponse::State(_) | StateResponse::Done(_) => {
                Err(ErrorCode::UnknownServerError.into())
            }
        }
    }

    async fn call(
        &self,
        key: &ShareKey,
        request: StateRequest,
        stamp: Option<Stamp>,
    ) -> Result<StateResponse, ErrorCode> {
        let id = key.coordinator_id();
        let event = |token| Event { token, key: key.clone(), request: request.clone(), stamp };
        let waiter = match request {
            StateRequest::Summarize => self.submit_read(&id, event),
            // A read also writes a record, which stores the leader epoch.
            _ => self.submit(&id, event),
        };
        // A write that times out may still be committed. The stamp makes its retry idempotent.
        let reply = timeout(self.config().write_timeout, await_reply(waiter)).await;
        reply.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }
}
