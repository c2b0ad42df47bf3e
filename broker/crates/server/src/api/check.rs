//! What the authorizer is asked before a request is answered: the last column of the table of APIs.
//!
//! A row without it does not compile. A handler that asks something else than its row says, stops every
//! build with debug assertions; `tests/tests/it/security/matrix.rs` shows that nothing is asked in vain.

use broker_security::{Operation, ResourceType};
use protocol_codec::ApiKey;

use crate::api::find;

/// What the client must be allowed to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The wrapper asks this before the handler sees the request.
    First(Question),
    /// The handler asks these, for what the request names or the answer would show.
    Handler(&'static [Question]),
    /// The authorizer is not asked, for this reason: whoever reaches the listener is answered.
    Unchecked(&'static str),
}

/// Whether somebody may do this to a resource of a kind.
pub type Question = (Operation, ResourceType);

impl Check {
    pub fn questions(&self) -> &[Question] {
        match self {
            Self::First(question) => std::slice::from_ref(question),
            Self::Handler(questions) => questions,
            Self::Unchecked(_) => &[],
        }
    }
}

/// Whether the row of an API says that this is asked.
pub fn declares(api: ApiKey, question: Question) -> bool {
    find(api).is_some_and(|row| row.check.questions().contains(&question))
}
