//! The epochs of a group, and those that a member may name.
//!
//! The group's epoch rises with everything that may change who gets what. The assignor follows it: the epoch of
//! the assignment is that of the group for which it was computed. A member's epoch is that of the assignment to
//! which it has been led.

use super::refusal::Refusal;

/// What the member epoch of a heartbeat says instead: that its member joins, ...
pub(crate) const JOINS: i32 = 0;
/// ... leaves for good, ...
pub(crate) const LEAVES: i32 = -1;
/// ... or leaves as a static member that will be back.
pub(crate) const LEAVES_FOR_NOW: i32 = -2;

/// The epoch of a group that nobody has joined yet: 0 is who joins.
const NEW_GROUP: i32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Epochs {
    pub(crate) group: i32,
    pub(crate) assignment: i32,
    /// When the assignment was made, in milliseconds since the epoch; 0 if it is not known.
    pub(crate) assigned_at_ms: i64,
}

impl Epochs {
    pub(crate) fn new() -> Self {
        Self { group: NEW_GROUP, assignment: NEW_GROUP, assigned_at_ms: 0 }
    }

    pub(crate) fn next(self) -> i32 {
        self.group.wrapping_add(1).max(NEW_GROUP)
    }

    /// Whether the assignment is older than what the group is like now.
    pub(crate) fn lacks_assignment(self) -> bool {
        self.group > self.assignment
    }
}

/// Where a member is, as its heartbeats may say it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberEpochs {
    pub(crate) current: i32,
    pub(crate) previous: i32,
}

impl MemberEpochs {
    /// Whether the member goes on from where it is. One that names the epoch before has not heard the answer that
    /// led it here, and tells it again: true, if it claims nothing that others may have meanwhile.
    pub(crate) fn admit(
        self,
        kind: &str,
        received: i32,
        claims_only_its_own: impl FnOnce() -> bool,
    ) -> Result<Heard, Refusal> {
        if received == self.current {
            return Ok(Heard::All);
        }
        // Who has said that it goes has heard everything.
        let may_have_missed_one = received == self.previous && received > 0 && self.current > 0;
        if may_have_missed_one && claims_only_its_own() {
            return Ok(Heard::NotTheLast);
        }
        let order = if received > self.current { "greater" } else { "smaller" };
        Err(Refusal::fenced(format!(
            "The {kind} group member has a {order} member epoch ({received}) than the one known by the group \
             coordinator ({}). The member must abandon all its partitions and rejoin.",
            self.current
        )))
    }
}

/// Which answers a member has heard, by the epoch that it names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Heard {
    All,
    NotTheLast,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_goes_on_or_has_missed_one_answer() {
        let member = MemberEpochs { current: 7, previous: 4 };
        let admit = |received, claim: bool| {
            member.admit("consumer", received, || claim).map_err(|refusal| refusal.code)
        };
        let fenced = Err(protocol_codec::ErrorCode::FencedMemberEpoch);
        assert_eq!(admit(7, false), Ok(Heard::All));
        assert_eq!(admit(4, true), Ok(Heard::NotTheLast));
        assert_eq!(admit(4, false), fenced);
        for received in [3, 5, 6, 8] {
            assert_eq!(admit(received, true), fenced, "{received}");
        }
    }
}
