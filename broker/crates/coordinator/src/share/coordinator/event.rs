//! What the share coordinator is asked, and what it says.

use protocol_codec::ErrorCode;

use super::record::Record;
use super::stamp::Stamp;
use crate::runtime::Token;
use crate::share::key::ShareKey;
use crate::share::state::KeptState;

/// Somebody asks something of a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    pub token: Token,
    pub key: ShareKey,
    pub question: Question,
    /// `None` if the sender does not stamp its requests. Only Kafka's epochs are checked then.
    pub stamp: Option<Stamp>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Question {
    /// The group begins with the partition, or somewhere else in it: -1 is where its settings say.
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// All that is known, for who begins to lead the partition.
    Read {
        leader_epoch: i32,
    },
    Write {
        state_epoch: i32,
        leader_epoch: i32,
        state: KeptState,
    },
    Summarize,
    Delete,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    Done(Result<(), Refusal>),
    /// The state epoch and the state.
    State(Result<(i32, KeptState), Refusal>),
    Summary(Result<Summary, Refusal>),
}

impl Question {
    /// The answer that it gets when it is refused.
    pub(super) fn refused(&self, refusal: Refusal) -> Answer {
        match self {
            Question::Read { .. } => Answer::State(Err(refusal)),
            Question::Summarize => Answer::Summary(Err(refusal)),
            Question::Initialize { .. } | Question::Write { .. } | Question::Delete => {
                Answer::Done(Err(refusal))
            }
        }
    }
}

/// How far a group is in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// -1: it has not begun.
    pub start_offset: i64,
    /// Records behind the start that are done with; -1: not counted.
    pub complete_count: i32,
}

/// Why something is refused, in Kafka's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refusal {
    pub error: ErrorCode,
    /// `None` if the error code needs no further explanation.
    pub message: Option<&'static str>,
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None }
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.message.unwrap_or(self.error.name()))
    }
}

pub type Outcome = crate::runtime::Outcome<Record, Answer>;
