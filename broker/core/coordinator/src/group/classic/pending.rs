//! The member IDs that a group has issued and that no client has used yet (KIP-394).

use std::collections::BTreeSet;
use std::ops::Deref;

use protocol_codec::StrBytes;

/// A set of member IDs that knows their total length, because each JoinGroup request measures its group.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct PendingMembers {
    ids: BTreeSet<StrBytes>,
    id_bytes: usize,
}

impl PendingMembers {
    pub(crate) fn insert(&mut self, id: StrBytes) {
        let bytes = id.len();
        if self.ids.insert(id) {
            self.id_bytes += bytes;
        }
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if self.ids.remove(id) {
            self.id_bytes -= id.len();
        }
    }

    /// Returns the total length of all IDs.
    pub(crate) fn id_bytes(&self) -> usize {
        self.id_bytes
    }
}

impl Deref for PendingMembers {
    type Target = BTreeSet<StrBytes>;

    fn deref(&self) -> &Self::Target {
        &self.ids
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_unknown_ids_do_not_change_the_length() {
        let mut pending = PendingMembers::default();
        for id in ["a", "bcd", "bcd"] {
            pending.insert(id.into());
        }
        assert_eq!(pending.id_bytes(), 4);
        for id in ["a", "a", "unknown"] {
            pending.remove(id);
        }
        assert_eq!((pending.len(), pending.id_bytes()), (1, 3));
    }
}
