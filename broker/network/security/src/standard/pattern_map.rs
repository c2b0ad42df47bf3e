//! A map keyed by ACL resource patterns: literal, prefixed or wildcard.
//!
//! Matching a name takes one lookup per distinct prefix length, regardless of the number of patterns. The maps are
//! persistent, so a modified copy shares most of its memory.

use std::sync::Arc;

use controller::acl::{LITERAL, PREFIXED, WILDCARD};
use imbl::OrdMap;

#[derive(Clone, Debug)]
pub(super) struct PatternMap<T: Clone> {
    literal: OrdMap<Arc<str>, T>,
    prefixed: OrdMap<Arc<str>, T>,
    /// Each prefix length in bytes, and the number of prefixes with that length.
    lengths: Vec<(usize, usize)>,
    /// The value for the literal name `*`.
    wildcard: Option<T>,
}

/// Whether to keep an entry after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retain {
    Keep,
    Remove,
}

impl<T: Clone> Default for PatternMap<T> {
    fn default() -> Self {
        Self {
            literal: OrdMap::new(),
            prefixed: OrdMap::new(),
            lengths: Vec::new(),
            wildcard: None,
        }
    }
}

impl<T: Clone + Default> PatternMap<T> {
    /// Updates the value of a pattern. Unknown pattern types are ignored.
    pub(super) fn change(
        &mut self,
        pattern_type: i8,
        name: &Arc<str>,
        change: impl FnOnce(&mut T) -> Retain,
    ) {
        match pattern_type {
            LITERAL if **name == *WILDCARD => {
                let mut value = self.wildcard.take().unwrap_or_default();
                self.wildcard = (change(&mut value) == Retain::Keep).then_some(value);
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

    /// Updates the count of prefixes with this length, after one may have been added or removed.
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
        self.wildcard.is_none() && self.literal.is_empty() && self.prefixed.is_empty()
    }
}

fn change_in<T: Clone + Default>(
    patterns: &mut OrdMap<Arc<str>, T>,
    name: &Arc<str>,
    change: impl FnOnce(&mut T) -> Retain,
) {
    if change(patterns.entry(name.clone()).or_default()) == Retain::Remove {
        patterns.remove(name);
    }
}

impl<T: Clone> PatternMap<T> {
    /// Returns the values of all patterns that match `name`.
    pub(super) fn matching<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a T> + use<'a, 'n, T> {
        self.wildcard.iter().chain(self.literal.get(name)).chain(self.prefixes_of(name))
    }

    pub(super) fn wildcard(&self) -> Option<&T> {
        self.wildcard.as_ref()
    }

    pub(super) fn literal(&self) -> &OrdMap<Arc<str>, T> {
        &self.literal
    }

    pub(super) fn prefixed(&self) -> &OrdMap<Arc<str>, T> {
        &self.prefixed
    }

    /// Returns the values of all prefixes of `name`, including `name` itself.
    pub(super) fn prefixes_of<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a T> + use<'a, 'n, T> {
        // A length that splits a UTF-8 character cannot match a prefix.
        let prefixes = self.lengths.iter().filter_map(|(length, _)| name.get(..*length));
        prefixes.filter_map(|prefix| self.prefixed.get(prefix))
    }
}
