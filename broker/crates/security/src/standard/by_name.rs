//! What is kept of resources by their names: of one, of all that begin alike, of all.
//!
//! Finding what speaks of a name takes a look-up for each length that prefixes have, of which there are few,
//! however many patterns there are. The maps are persistent: a copy that changes a little shares the rest.

use std::sync::Arc;

use controller::acl::{LITERAL, PREFIXED, WILDCARD};
use imbl::OrdMap;

#[derive(Clone, Debug)]
pub(super) struct ByName<T: Clone> {
    literal: OrdMap<Arc<str>, T>,
    prefixed: OrdMap<Arc<str>, T>,
    /// How long prefixes are, in bytes, and how many there are of each length.
    lengths: Vec<(usize, usize)>,
    /// Of the literal name `*`.
    all: Option<T>,
}

/// Whether something is left of what was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    Something,
    Nothing,
}

impl<T: Clone> Default for ByName<T> {
    fn default() -> Self {
        Self { literal: OrdMap::new(), prefixed: OrdMap::new(), lengths: Vec::new(), all: None }
    }
}

impl<T: Clone + Default> ByName<T> {
    /// Changes what is kept of a pattern. One of a kind that nobody knows speaks of nothing.
    pub(super) fn change(
        &mut self,
        pattern_type: i8,
        name: &Arc<str>,
        change: impl FnOnce(&mut T) -> Left,
    ) {
        match pattern_type {
            LITERAL if **name == *WILDCARD => {
                let mut kept = self.all.take().unwrap_or_default();
                self.all = (change(&mut kept) == Left::Something).then_some(kept);
            }
            LITERAL => change_in(&mut self.literal, name, change),
            PREFIXED => {
                let before = self.prefixed.len();
                change_in(&mut self.prefixed, name, change);
                self.count_length(name.len(), before);
            }
            _ => {}
        }
    }

    /// Keeps count of the prefixes of a length, of which one may have come or gone.
    fn count_length(&mut self, length: usize, patterns_before: usize) {
        let patterns = self.prefixed.len();
        let known = self.lengths.iter().position(|(known, _)| *known == length);
        let at = known.unwrap_or_else(|| {
            self.lengths.push((length, 0));
            self.lengths.len() - 1
        });
        if let Some((_, count)) = self.lengths.get_mut(at) {
            *count = (*count + patterns).saturating_sub(patterns_before);
        }
        self.lengths.retain(|(_, count)| *count > 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_none() && self.literal.is_empty() && self.prefixed.is_empty()
    }
}

fn change_in<T: Clone + Default>(
    patterns: &mut OrdMap<Arc<str>, T>,
    name: &Arc<str>,
    change: impl FnOnce(&mut T) -> Left,
) {
    if change(patterns.entry(name.clone()).or_default()) == Left::Nothing {
        patterns.remove(name);
    }
}

impl<T: Clone> ByName<T> {
    /// All that speaks of this name.
    pub(super) fn of<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a T> + use<'a, 'n, T> {
        self.all.iter().chain(self.literal.get(name)).chain(self.prefixes_of(name))
    }

    pub(super) fn of_all(&self) -> Option<&T> {
        self.all.as_ref()
    }

    pub(super) fn literal(&self) -> &OrdMap<Arc<str>, T> {
        &self.literal
    }

    pub(super) fn prefixed(&self) -> &OrdMap<Arc<str>, T> {
        &self.prefixed
    }

    /// What is kept of all prefixes of a name, itself among them.
    pub(super) fn prefixes_of<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a T> + use<'a, 'n, T> {
        // Where a length ends within a character, no prefix of that length fits.
        let begin = self.lengths.iter().filter_map(|(length, _)| name.get(..*length));
        begin.filter_map(|prefix| self.prefixed.get(prefix))
    }
}
