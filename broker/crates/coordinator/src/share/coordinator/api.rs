//! What leaders and the group coordinator call, if this broker coordinates the partition.

use protocol_codec::ErrorCode;
use tokio::time::timeout;

use super::ShareCoordinator;
use super::event::{Answer, Event, Question, Refusal, Summary};
use super::stamp::Stamp;
use crate::runtime::parked;
use crate::share::key::ShareKey;
use crate::share::state::KeptState;

impl ShareCoordinator {
    /// Asks what is answered by all that is known of a partition, with the epoch of that state.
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

    /// Asks for a change.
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

    /// Asks how far a group is in a partition.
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
            // A leader that reads is written down too.
            _ => self.submit(&id, event),
        };
        // A write that times out may still be committed. The stamp makes its retry idempotent.
        let answer = timeout(self.config().write_timeout, parked(waiter)).await;
        answer.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }
}
