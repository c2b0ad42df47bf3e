//! The in-memory state of all transactional IDs in one partition.
//!
//! There may be millions, because some applications use a new ID every few transactions. Nearly all are idle, and those
//! are stored encoded, in about 100 bytes each.

use std::borrow::{Borrow, Cow};
use std::collections::{BTreeMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::StrBytes;

use super::charges::{self, Charges, IdOwner};
use super::record;
use super::state::{Transaction, TransactionState};
use crate::runtime::budget::{Size, StateBudget, StateLimitExceeded};

/// Transactions by ID. Each ID is in either `busy` or `idle`.
#[derive(Debug, Default)]
pub(in crate::transaction) struct TransactionStore {
    /// The IDs in an Ongoing or Prepare state.
    busy: BTreeMap<StrBytes, (Transaction, IdOwner)>,
    idle: HashSet<IdleEntry>,
    pub(super) charges: Charges,
}

impl TransactionStore {
    pub(super) fn new(budget: Arc<StateBudget>) -> Self {
        Self { charges: Charges::new(budget), ..Self::default() }
    }

    /// Checks whether an ID may grow to `size`.
    ///
    /// # Errors
    /// The growth exceeds the memory limit.
    pub(super) fn admit(&self, id: &str, size: Size) -> Result<(), StateLimitExceeded> {
        let (owner, before) = self.charge(id);
        self.charges.check(&owner, size.saturating_sub(before))
    }

    /// Returns the owner and the size of an ID. The size of an unknown ID is zero.
    fn charge(&self, id: &str) -> (IdOwner, Size) {
        match self.busy.get(id) {
            Some((transaction, owner)) => (owner.clone(), charges::size(id, transaction)),
            None => match self.idle.get(id.as_bytes()) {
                Some(idle) => (idle.1.clone(), charges::idle_size(id)),
                None => (None, Size::ZERO),
            },
        }
    }

    pub(in crate::transaction) fn len(&self) -> usize {
        self.busy.len() + self.idle.len()
    }

    pub(in crate::transaction) fn get(&self, id: &str) -> Option<Cow<'_, Transaction>> {
        let busy = self.busy.get(id).map(|(transaction, _)| Cow::Borrowed(transaction));
        busy.or_else(|| self.idle.get(id.as_bytes())?.transaction().map(Cow::Owned))
    }

    pub(in crate::transaction) fn set(&mut self, id: &str, transaction: &Transaction) {
        let (owner, before) = self.charge(id);
        let owner = self.charges.resize(owner, before, charges::size(id, transaction));
        let is_idle =
            matches!(transaction.state, TransactionState::Empty | TransactionState::Complete(_));
        if let Some(idle) = is_idle.then(|| IdleEntry::new(id, transaction)).flatten() {
            self.busy.remove(id);
            self.idle.replace(IdleEntry(idle.0, owner));
        } else if let Some(entry) = self.busy.get_mut(id) {
            entry.0.clone_from(transaction);
            entry.1 = owner;
        } else {
            self.idle.remove(id.as_bytes());
            self.busy.insert(id.into(), (transaction.clone(), owner));
        }
    }

    pub(in crate::transaction) fn remove(&mut self, id: &str) {
        let (owner, before) = self.charge(id);
        self.charges.resize(owner, before, Size::ZERO);
        self.busy.remove(id);
        self.idle.remove(id.as_bytes());
    }

    /// Returns the IDs in an Ongoing or Prepare state.
    pub(in crate::transaction) fn busy(&self) -> impl Iterator<Item = (&StrBytes, &Transaction)> {
        self.busy.iter().map(|(id, (transaction, _))| (id, transaction))
    }

    /// Returns all IDs in arbitrary order.
    pub(in crate::transaction) fn iter(
        &self,
    ) -> impl Iterator<Item = (StrBytes, Cow<'_, Transaction>)> {
        let busy = self.busy().map(|(id, entry)| (id.clone(), Cow::Borrowed(entry)));
        let idle = self.idle.iter().filter_map(|idle| {
            let id = std::str::from_utf8(idle.id()).ok()?;
            Some((id.into(), Cow::Owned(idle.transaction()?)))
        });
        busy.chain(idle)
    }
}

/// An idle ID in one allocation (a two-byte length, the ID and its record value), and its owner.
#[derive(Debug)]
struct IdleEntry(Box<[u8]>, IdOwner);

impl IdleEntry {
    /// Returns `None` if the ID is too long or the state cannot be encoded.
    fn new(id: &str, transaction: &Transaction) -> Option<Self> {
        let length = u16::try_from(id.len()).ok()?.to_be_bytes();
        let value = record::encode_value(transaction).ok()?;
        Some(Self([&length, id.as_bytes(), &value].concat().into(), None))
    }

    fn parts(&self) -> (&[u8], &[u8]) {
        let parts = self.0.split_first_chunk().and_then(|(length, rest)| {
            rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))
        });
        debug_assert!(parts.is_some(), "an entry starts with its length-prefixed ID");
        parts.unwrap_or_default()
    }

    fn id(&self) -> &[u8] {
        self.parts().0
    }

    fn transaction(&self) -> Option<Transaction> {
        record::decode_value(Bytes::copy_from_slice(self.parts().1)).ok()?
    }
}

impl Borrow<[u8]> for IdleEntry {
    fn borrow(&self) -> &[u8] {
        self.id()
    }
}

impl Hash for IdleEntry {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.id().hash(state);
    }
}

impl PartialEq for IdleEntry {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for IdleEntry {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction::state::{Decision, ProducerIdAndEpoch};

    #[test]
    fn id_is_stored_once_in_every_state() {
        let mut store = TransactionStore::default();
        let id = StrBytes::from("id-ä");
        let mut transaction = Transaction::new(7, 60_000, 1_000);
        for state in [
            TransactionState::Empty,
            TransactionState::Ongoing,
            TransactionState::Prepare(Decision::Commit),
            TransactionState::Complete(Decision::Commit),
            TransactionState::Complete(Decision::Abort),
            TransactionState::Ongoing,
        ] {
            transaction.state = state;
            transaction.previous = transaction.producer;
            transaction.producer =
                ProducerIdAndEpoch { id: 7, epoch: transaction.producer.epoch + 1 };
            transaction.updated_ms += 1;
            store.set(&id, &transaction);
            assert_eq!(store.get(&id).as_deref(), Some(&transaction));
            assert_eq!(
                store.iter().collect::<Vec<_>>(),
                [(id.clone(), Cow::Borrowed(&transaction))]
            );
            assert_eq!(store.len(), 1);
        }
        store.remove(&id);
        assert_eq!((store.len(), store.get(&id)), (0, None));
    }

    #[test]
    fn idle_id_is_compact() {
        let id = "transactional-id-of-a-sink-1234567";
        let transaction = Transaction::new(1_000_000, 60_000, 1_700_000_000_000);
        let idle = IdleEntry::new(id, &transaction).unwrap();
        assert!(idle.0.len() <= 90, "{}", idle.0.len());
    }
}
