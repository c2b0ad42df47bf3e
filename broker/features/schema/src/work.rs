//! Limits the steps and the recursion of a validation or a comparison, and collects the findings of a comparison.

use crate::rejection::{INCOMPATIBILITIES_MAX, Incompatibility};
use crate::{ValueError, shorten};

/// The deepest recursion. References make a schema deeper than its text.
const RECURSION_MAX: usize = 200;

/// The steps that a comparison of two schemas may take.
const COMPARISON_STEPS_MAX: usize = 1_000_000;

/// The reason why a check ended without a result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Undecided(pub(crate) &'static str);

impl From<Undecided> for ValueError {
    fn from(Undecided(reason): Undecided) -> Self {
        Self::Undecided(reason)
    }
}

pub(crate) struct Work {
    steps_left: usize,
    depth: usize,
}

impl Work {
    pub(crate) fn new(steps_max: usize) -> Self {
        Self { steps_left: steps_max, depth: 0 }
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Undecided> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left =
            left.ok_or(Undecided("the check takes too many steps; simplify the schema"))?;
        Ok(())
    }

    pub(crate) fn steps_left(&self) -> usize {
        self.steps_left
    }

    /// Starts a level of recursion, which [`Self::leave`] ends.
    pub(crate) fn enter(&mut self) -> Result<(), Undecided> {
        self.depth += 1;
        if self.depth > RECURSION_MAX {
            return Err(Undecided("the recursion limit is exceeded; reduce the nesting"));
        }
        self.spend(1)
    }

    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }
}

/// The state of a comparison.
pub(crate) struct Report<'a> {
    pub(crate) work: Work,
    pub(crate) path: Vec<&'a str>,
    pub(crate) found: Vec<Incompatibility>,
}

impl Report<'_> {
    pub(crate) fn new() -> Self {
        Self { work: Work::new(COMPARISON_STEPS_MAX), path: Vec::new(), found: Vec::new() }
    }

    /// Records an incompatibility at the current path, and returns `false`.
    pub(crate) fn reject(&mut self, rule: &'static str, message: &str) -> Result<bool, Undecided> {
        self.work.spend(20 + self.path.len() + message.len() / 16)?;
        self.add(rule, message);
        Ok(false)
    }

    fn add(&mut self, rule: &'static str, message: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            let names: Vec<_> = self.path.iter().map(|name| abbreviate(name)).collect();
            let path = format!("/{}", names.join("/"));
            self.found.push(Incompatibility { path, rule, message: shorten(&message) });
        }
    }

    /// Returns the findings, which are empty only if the comparison established compatibility.
    pub(crate) fn finish(mut self, result: Result<bool, Undecided>) -> Vec<Incompatibility> {
        match result {
            Ok(false) if self.found.is_empty() => self.add("TYPE_MISMATCH", "the types differ"),
            Ok(_) => {}
            Err(Undecided(reason)) => {
                self.found.clear();
                self.add("TOO_COMPLEX", reason);
            }
        }
        self.found
    }
}

/// Returns the start of a name, for use in a path.
pub(crate) fn abbreviate(name: &str) -> &str {
    &name[..name.floor_char_boundary(100)]
}
