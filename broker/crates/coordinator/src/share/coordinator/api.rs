//! Entry points of the local share coordinator, for partition leaders and the group coordinator.

use protocol_codec::ErrorCode;
use tokio::time::timeout;

use super::ShareCoordinator;
use super::event::{Answer, Event, Question, Refusal, Summary};
use super::stamp::Stamp;
use crate::runtime::parked;
use crate::share::key::ShareKey;
use crate::share::state::KeptState;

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
    ) -> Result<(i32, KeptState), Refusal> {
        match self.question(key, Question::Read { leader_epoch }, stamp).await? {
            Answer::State(state) => state,
            Answer::Done(_) | Answer::Summary(_) => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    /// Applies an initialize, write or delete request.
    ///
    /// # Errors
    /// The request is invalid or fenced, or the coordinator is unavailable.
    pub async fn change(
        &self,
        key: &ShareKey,
        question: Question,
        stamp: Option<Stamp>,
    ) -> Result<(), Refusal> {
        match self.question(key, question, stamp).await? {
            Answer::Done(done) => done,
            Answer::State(_) | Answer::Summary(_) => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    /// Returns a share partition's summary.
    ///
    /// # Errors
    /// The partition is unknown, or the coordinator is unavailable.
    pub async fn summarize(&self, key: &ShareKey) -> Result<Summary, Refusal> {
        match self.question(key, Question::Summarize, None).await? {
            Answer::Summary(summary) => summary,
            Answer::State(_) | Answer::Done(_) => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    async fn question(
        &self,
        key: &ShareKey,
        question: Question,
        stamp: Option<Stamp>,
    ) -> Result<Answer, ErrorCode> {
        let id = key.coordinator_id();
        let event = |token| Event { token, key: key.clone(), question: question.clone(), stamp };
        let waiter = match question {
            Question::Summarize => self.ask(&id, event),
            // A read also writes a record, which stores the leader epoch.
            _ => self.submit(&id, event),
        };
        // A write that times out may still be committed. The stamp makes its retry idempotent.
        let answer = timeout(self.config().write_timeout, parked(waiter)).await;
        answer.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }
}
