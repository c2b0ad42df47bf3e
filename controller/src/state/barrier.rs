//! The command with which a broker catches up with the active controller.

use serde::{Deserialize, Serialize};

use super::{Decide, Decision, Flags};

/// Changes nothing. After its outcome, the image of the sender has every change that was committed before it was sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Barrier;

impl Decide for Barrier {
    type Outcome = ();

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, _: Decision<'_>) {}
}
