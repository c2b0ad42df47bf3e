//! The authorization checks of each API: the last column of the API table.
//!
//! Every row must declare them. With debug assertions, a handler that performs an undeclared check panics.
//! `tests/tests/it/security/matrix.rs` verifies that every declared check has an effect.

use broker_security::{Operation, ResourceType};
use protocol_codec::ApiKey;

use crate::api::find;

/// How an API is authorized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The wrapper performs this check before it calls the handler.
    First(Action),
    /// The handler performs these checks on the resources in the request or the response.
    Handler(&'static [Action]),
    /// The API needs no authorization, for the given reason.
    Unchecked(&'static str),
}

/// An operation on a type of resource.
pub type Action = (Operation, ResourceType);

impl Check {
    /// Returns all actions that the API may check.
    pub fn actions(&self) -> &[Action] {
        match self {
            Self::First(action) => std::slice::from_ref(action),
            Self::Handler(actions) => actions,
            Self::Unchecked(_) => &[],
        }
    }
}

/// Returns whether the API's row declares this check.
pub fn declares(api: ApiKey, action: Action) -> bool {
    find(api).is_some_and(|row| row.check.actions().contains(&action))
}
