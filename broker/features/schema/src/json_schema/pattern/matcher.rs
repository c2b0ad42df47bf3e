//! Matches an expression by mapping the set of positions before each term to the set of positions after it.
//!
//! Nothing backtracks and no repetition is expanded. Each position in a set costs a step, which bounds time and memory.

use std::collections::{BTreeMap, BTreeSet};

use fancy_regex::Assertion;

use super::{Class, Term};
use crate::work::{Undecided, Work};

/// The steps of a search in a tree.
const SEARCH_STEPS: usize = 4;

/// Ascending numbers of bytes from the end of the text at which reading starts. A document is far below 4 GiB.
type Positions = Vec<u32>;

pub(super) fn is_match(root: &Term, text: &str, work: &mut Work) -> Result<bool, Undecided> {
    let mut matcher = Matcher { text, is_backward: false, looks: BTreeMap::new(), work };
    Ok(!matcher.search(root)?.is_empty())
}

struct Matcher<'a> {
    text: &'a str,
    is_backward: bool,
    /// The result of [`Self::search`] for the child of each lookaround that was needed.
    looks: BTreeMap<*const Term, Positions>,
    work: &'a mut Work,
}

impl Matcher<'_> {
    /// Returns the ends of all matches.
    fn search(&mut self, term: &Term) -> Result<Positions, Undecided> {
        if !self.is_backward
            && let Term::Sequence(terms) = term
            && let Some(Term::Assertion(Assertion::StartText)) = terms.first()
        {
            return self.advance(term, vec![0]);
        }
        self.work.spend(self.text.len())?;
        let all =
            std::iter::successors(Some(0), |position| Some(self.read(*position)?.1)).collect();
        self.advance(term, all)
    }

    /// Returns the ends of the matches that start at one of `positions`.
    fn advance(&mut self, term: &Term, mut positions: Positions) -> Result<Positions, Undecided> {
        self.work.spend(1 + positions.len())?;
        match term {
            Term::Character(class) => positions.retain_mut(|position| {
                self.step(class, *position).map(|next| *position = next).is_some()
            }),
            Term::Assertion(assertion) => positions.retain(|it| self.holds(*assertion, *it)),
            Term::Sequence(terms) => {
                let mut terms = terms.iter();
                while !positions.is_empty()
                    && let Some(term) =
                        if self.is_backward { terms.next_back() } else { terms.next() }
                {
                    positions = self.advance(term, positions)?;
                }
            }
            Term::Choice(terms) => {
                let starts = std::mem::take(&mut positions);
                for term in terms {
                    positions.extend(self.advance(term, starts.clone())?);
                    self.work.spend(positions.len())?;
                    // This sort merges two ascending runs in linear time.
                    positions.sort();
                    positions.dedup();
                }
            }
            Term::Repeat { child, min, max } => {
                for _ in 0..*min {
                    if positions.is_empty() {
                        break;
                    }
                    positions = self.advance(child, positions)?;
                }
                return match &**child {
                    Term::Character(class) => self.repeat_class(class, positions, max - min),
                    _ => self.repeat(child, positions, max - min),
                };
            }
            Term::Look { child, is_ahead, is_negated } => {
                let key = std::ptr::from_ref(&**child);
                if !self.looks.contains_key(&key) {
                    // The starts of a lookahead are the ends of its matches in the opposite direction.
                    let outer = std::mem::replace(&mut self.is_backward, *is_ahead);
                    let ends = self.search(child)?;
                    self.is_backward = outer;
                    self.looks.insert(key, ends);
                }
                self.work.spend(SEARCH_STEPS * positions.len())?;
                let ends = &self.looks[&key];
                let length = self.text.len() as u32;
                positions.retain(|it| {
                    let end = if self.is_backward == *is_ahead { *it } else { length - it };
                    ends.binary_search(&end).is_ok() != *is_negated
                });
            }
        }
        Ok(positions)
    }

    /// Applies a term up to `max` times. A position continues only from its first visit, when it has the most turns left.
    fn repeat(
        &mut self,
        term: &Term,
        mut positions: Positions,
        max: usize,
    ) -> Result<Positions, Undecided> {
        let mut visited = BTreeSet::new();
        for turn in 0..=max {
            self.work.spend(SEARCH_STEPS * positions.len())?;
            positions.retain(|position| visited.insert(*position));
            if positions.is_empty() || turn == max {
                break;
            }
            positions = self.advance(term, positions)?;
        }
        Ok(visited.into_iter().collect())
    }

    /// Like [`Self::repeat`], but reads the text once.
    fn repeat_class(
        &mut self,
        class: &Class,
        starts: Positions,
        max: usize,
    ) -> Result<Positions, Undecided> {
        let mut starts = starts.into_iter().peekable();
        let mut ends = Vec::new();
        while let Some(mut position) = starts.next() {
            let mut left = max;
            ends.push(position);
            while left > 0
                && let Some(next) = self.step(class, position)
            {
                self.work.spend(1)?;
                position = next;
                left = if starts.next_if_eq(&next).is_some() { max } else { left - 1 };
                ends.push(position);
            }
        }
        Ok(ends)
    }

    /// Returns the position after the next character, if it is in `class`.
    fn step(&self, class: &Class, position: u32) -> Option<u32> {
        let (character, next) = self.read(position)?;
        class.contains(character).then_some(next)
    }

    fn read(&self, position: u32) -> Option<(char, u32)> {
        let (before, after) = self.split(position);
        let character =
            if self.is_backward { before.chars().next_back() } else { after.chars().next() }?;
        Some((character, position + character.len_utf8() as u32))
    }

    fn split(&self, position: u32) -> (&str, &str) {
        let position = position as usize;
        self.text.split_at(if self.is_backward { self.text.len() - position } else { position })
    }

    fn holds(&self, assertion: Assertion, position: u32) -> bool {
        let (before, after) = self.split(position);
        let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
        match assertion {
            Assertion::StartText => before.is_empty(),
            Assertion::EndText => after.is_empty(),
            Assertion::EndTextIgnoreTrailingNewlines { .. } => matches!(after, "" | "\n" | "\r\n"),
            Assertion::StartLine { .. } => before.is_empty() || before.ends_with('\n'),
            Assertion::EndLine { .. } => after.is_empty() || after.starts_with(['\r', '\n']),
            Assertion::WordBoundary => before.ends_with(is_word) != after.starts_with(is_word),
            _ => before.ends_with(is_word) == after.starts_with(is_word),
        }
    }
}

impl Class {
    fn contains(&self, character: char) -> bool {
        let is_listed = |character: char| {
            let index = self.ranges.partition_point(|(_, end)| *end < character);
            self.ranges.get(index).is_some_and(|(start, _)| *start <= character)
        };
        if !self.ignores_case {
            return is_listed(character);
        }
        let lower = character.to_lowercase();
        let upper = character.to_uppercase();
        let others = lower.clone().filter(|_| lower.len() == 1);
        let mut cases = others.chain(upper.clone().filter(|_| upper.len() == 1)).chain([character]);
        if self.is_negated { cases.all(is_listed) } else { cases.any(is_listed) }
    }
}
