//! Heartbeats that wait for news, so that members hear of a rebalance when it begins.
//!
//! Kafka answers every heartbeat at once, and a rebalance lasts at least until the last member has sent its next one:
//! three seconds, in the classic protocol. Here the answer waits until there is something to say; until the client
//! says something else, which nothing may hold up; or until it is time for the next heartbeat.

use std::future::Future;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::GroupCoordinator;
use super::event::Answer;
use crate::context::RequestContext;
use crate::coordinator::{Reply, parked};
use protocol_codec::{ErrorCode, StrBytes};

/// Clients that do not wait for the answer themselves, by the name that they give (KIP-511). Those that do, as kafkajs,
/// would read nothing meanwhile.
const PATIENT: &[&str] = &["apache-kafka-java"];

/// The interval of their heartbeats by default: one is always here.
const PATIENCE: Duration = Duration::from_secs(3);

/// Of who has none.
pub const NONE: Option<std::future::Ready<()>> = None;

/// Ends when the client of a heartbeat is to have its answer, news or not; `None`: at once.
pub fn of(context: &RequestContext) -> Option<impl Future<Output = ()>> {
    let connection = &context.connection;
    let (name, _) = connection.client_software()?;
    PATIENT.contains(&&**name).then_some(async {
        let _ = timeout(PATIENCE, connection.next_request()).await;
    })
}

impl GroupCoordinator {
    /// The answer to a member's heartbeat, which has news or comes when the patience ends.
    pub(super) async fn answer_in_time(
        &self,
        waiter: Result<oneshot::Receiver<Reply<Answer>>, ErrorCode>,
        patience: Option<impl Future<Output = ()>>,
        group_id: &StrBytes,
        member_id: StrBytes,
    ) -> Reply<Answer> {
        let mut waiter = waiter?;
        if let Some(patience) = patience {
            tokio::select! {
                biased;
                answer = &mut waiter => return answer.unwrap_or(Err(ErrorCode::NotCoordinator)),
                () = patience => self.note_life(group_id, member_id),
            }
        }
        parked(Ok(waiter)).await
    }
}
