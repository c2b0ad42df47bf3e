//! Group, assignment and member epochs.
//!
//! The group epoch is bumped by every change that can affect the assignment. The assignment epoch is the group epoch
//! for which the target assignment was computed. A member's epoch is the assignment epoch that it has reconciled to.

use controller::ApiError;
use protocol_codec::ErrorCode;

/// The member epoch of a joining member.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch of a leaving member.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that leaves temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The epoch of a new group. 0 is reserved for joining members.
const INITIAL_EPOCH: i32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Epochs {
    pub(crate) group: i32,
    pub(crate) assignment: i32,
    /// When the assignment was computed, in milliseconds since the Unix epoch, or 0 if unknown.
    pub(crate) assigned_at_ms: i64,
}

impl Epochs {
    pub(crate) fn new() -> Self {
        Self { group: INITIAL_EPOCH, assignment: INITIAL_EPOCH, assigned_at_ms: 0 }
    }

    pub(crate) fn next(self) -> i32 {
        self.group.wrapping_add(1).max(INITIAL_EPOCH)
    }

    /// Returns whether the target assignment is older than the group epoch.
    pub(crate) fn lacks_assignment(self) -> bool {
        self.group > self.assignment
    }
}

/// The epochs that a member's heartbeat may carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberEpochs {
    pub(crate) current: i32,
    pub(crate) previous: i32,
}

impl MemberEpochs {
    /// Validates a heartbeat's epoch. The previous epoch means that the last response was lost. It is accepted if the
    /// member claims no partitions that others may own by now.
    pub(crate) fn admit(
        self,
        kind: &str,
        received: i32,
        owns_subset: impl FnOnce() -> bool,
    ) -> Result<EpochMatch, ApiError> {
        if received == self.current {
            return Ok(EpochMatch::Current);
        }
        // A member that has left cannot have missed a response.
        let may_have_missed_one = received == self.previous && received > 0 && self.current > 0;
        if may_have_missed_one && owns_subset() {
            return Ok(EpochMatch::Stale);
        }
        let order = if received > self.current { "greater" } else { "smaller" };
        let message = format!(
            "The {kind} group member has a {order} member epoch ({received}) than the one known by the group \
             coordinator ({}). The member must abandon all its partitions and rejoin.",
            self.current
        );
        Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
    }
}

/// Whether a member has received the latest response, according to its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EpochMatch {
    Current,
    Stale,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_current_or_previous_epoch() {
        let member = MemberEpochs { current: 7, previous: 4 };
        let admit = |received, claim: bool| {
            member.admit("consumer", received, || claim).map_err(|error| error.code)
        };
        let fenced = Err(ErrorCode::FencedMemberEpoch);
        assert_eq!(admit(7, false), Ok(EpochMatch::Current));
        assert_eq!(admit(4, true), Ok(EpochMatch::Stale));
        assert_eq!(admit(4, false), fenced);
        for received in [3, 5, 6, 8] {
            assert_eq!(admit(received, true), fenced, "{received}");
        }
    }
}
