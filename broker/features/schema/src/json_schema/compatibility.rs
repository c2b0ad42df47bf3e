//! Compares the schemas of a writer and a reader by the rules of Confluent's registry, and names the rules as it does.
//!
//! The rules compare subschemas of the same shape, and do not prove that the reader accepts every document of the writer.
//! For example, they allow a new `oneOf` branch that overlaps another one, and they ignore `if`.

mod keywords;
mod shape;

use std::collections::BTreeSet;

use self::shape::{Combination, Form, Shape};
use super::{JsonSchema, ROOT};
use crate::rejection::{Incompatibility, Policy};
use crate::work::{Report, Undecided};

/// A subschema of the writer and the corresponding one of the reader.
type Pair<'a> = (Shape<'a>, Shape<'a>);

impl JsonSchema {
    /// Returns the reasons why this schema cannot read the documents of `writer`.
    pub(crate) fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        let mut comparison = Comparison {
            policy,
            tasks: Vec::new(),
            assumed: BTreeSet::new(),
            refuted: BTreeSet::new(),
            current: 0,
            is_trial: false,
            has_failed: false,
            report: Report::new(),
        };
        let result = comparison.compare(writer, self);
        comparison.report.finish(result)
    }
}

/// A pair that must be compatible.
struct Task<'a> {
    pair: Pair<'a>,
    /// The index of the task that requires this one, and the step from its path.
    origin: (usize, Option<&'a str>),
    is_done: bool,
}

struct Comparison<'a> {
    policy: Policy,
    /// A queue, so that only nested combinations recurse, and a discriminator fails before deeper properties are compared.
    tasks: Vec<Task<'a>>,
    /// The pairs of `tasks`. Each is compared once, which ends the recursion of recursive schemas.
    assumed: BTreeSet<Pair<'a>>,
    /// The pairs whose trial has failed.
    refuted: BTreeSet<Pair<'a>>,
    /// The index of the task in progress.
    current: usize,
    /// Whether a failure only rules out one branch, and is not reported.
    is_trial: bool,
    has_failed: bool,
    report: Report<'a>,
}

impl<'a> Comparison<'a> {
    fn compare(
        &mut self,
        writer: &'a JsonSchema,
        reader: &'a JsonSchema,
    ) -> Result<bool, Undecided> {
        let work = &mut self.report.work;
        let pair = (Shape::of(writer, ROOT, work)?, Shape::of(reader, ROOT, work)?);
        self.run(pair)
    }

    /// Compares a pair and all pairs that it requires.
    fn run(&mut self, pair: Pair<'a>) -> Result<bool, Undecided> {
        let mut next = self.tasks.len();
        self.require(None, pair)?;
        while !(self.is_trial && self.has_failed)
            && let Some(task) = self.tasks.get_mut(next)
        {
            if !std::mem::replace(&mut task.is_done, true) {
                let pair = task.pair;
                self.current = next;
                self.shapes(pair)?;
            }
            next += 1;
        }
        Ok(!self.has_failed)
    }

    fn require(&mut self, step: Option<&'a str>, pair: Pair<'a>) -> Result<(), Undecided> {
        self.report.work.spend(4)?;
        if self.assumed.insert(pair) {
            self.tasks.push(Task { pair, origin: (self.current, step), is_done: false });
        }
        Ok(())
    }

    /// Returns whether a pair is compatible, without reporting why it is not.
    fn trial(&mut self, pair: Pair<'a>) -> Result<bool, Undecided> {
        self.report.work.enter()?;
        let start = self.tasks.len();
        let outer = (self.current, self.is_trial, self.has_failed);
        self.is_trial = true;
        self.has_failed = false;
        let is_compatible = !self.refuted.contains(&pair) && self.run(pair)?;
        if !is_compatible {
            self.refuted.insert(pair);
            // The later pairs may have relied on this one.
            for task in self.tasks.drain(start..) {
                self.assumed.remove(&task.pair);
            }
        }
        (self.current, self.is_trial, self.has_failed) = outer;
        self.report.work.leave();
        Ok(is_compatible)
    }

    /// Records an incompatibility of the current task, or of its property `step`.
    fn reject(
        &mut self,
        step: Option<&'a str>,
        rule: &'static str,
        message: &str,
    ) -> Result<(), Undecided> {
        self.has_failed = true;
        if self.is_trial {
            return Ok(());
        }
        let origins = std::iter::successors(Some((self.current, step)), |(task, _)| {
            (*task > 0).then(|| self.tasks[*task].origin)
        });
        let steps: Vec<_> = origins.map(|(_, step)| step).collect();
        self.report.work.spend(steps.len())?;
        self.report.path = steps.into_iter().rev().flatten().collect();
        self.report.reject(rule, message).map(drop)
    }

    fn shapes(&mut self, (writer, reader): Pair<'a>) -> Result<(), Undecided> {
        let work = &mut self.report.work;
        let candidates: Vec<_> = match (writer.combination(work)?, reader.combination(work)?) {
            (Some(writers), Some(readers)) => return self.combinations(&writers, &readers),
            (None, Some(readers)) if readers.is_single() || !readers.is_all() => {
                readers.branches.into_iter().map(|branch| (writer, branch)).collect()
            }
            (Some(writers), None) if writers.is_single() || writers.is_all() => {
                writers.branches.into_iter().map(|branch| (branch, reader)).collect()
            }
            (None, None) if writer.kind() == reader.kind() => return self.keywords(writer, reader),
            _ => Vec::new(),
        };
        // Kafka Connect has changed the JSON type of its decimals.
        let are_bytes = writer.node().is_connect_bytes && reader.node().is_connect_bytes;
        if writer.form == Form::Nothing || reader.form == Form::Any || are_bytes {
            return Ok(());
        }
        for pair in candidates {
            if self.trial(pair)? {
                return Ok(());
            }
        }
        let message =
            format!("the writer has {}, but the reader has {}", writer.kind(), reader.kind());
        self.reject(None, "TYPE_CHANGED", &message)
    }

    fn combinations(
        &mut self,
        writer: &Combination<'a>,
        reader: &Combination<'a>,
    ) -> Result<(), Undecided> {
        let before = writer.branches.len();
        let after = reader.branches.len();
        let is_wider = writer.keyword == reader.keyword
            || reader.keyword == "anyOf"
            || (writer.is_single() && (reader.is_single() || !reader.is_all()))
            || (reader.is_single() && writer.is_all());
        let rule = if !is_wider {
            "COMBINED_TYPE_CHANGED"
        } else if before < after && reader.is_all() {
            "PRODUCT_TYPE_EXTENDED"
        } else if before > after && !writer.is_all() {
            "SUM_TYPE_NARROWED"
        } else {
            return self.pair_up(&writer.branches, &reader.branches);
        };
        let message = format!(
            "the writer has {} of {before} subschemas, but the reader has {} of {after}",
            writer.keyword, reader.keyword
        );
        self.reject(None, rule, &message)
    }

    /// Requires that each branch of the shorter list has its own compatible branch in the other list.
    fn pair_up(&mut self, writers: &[Shape<'a>], readers: &[Shape<'a>]) -> Result<(), Undecided> {
        let is_swapped = writers.len() > readers.len();
        let pair = |short: usize, long: usize| {
            if is_swapped {
                (writers[long], readers[short])
            } else {
                (writers[short], readers[long])
            }
        };
        let shorter = writers.len().min(readers.len());
        let mut owners = vec![None; writers.len().max(readers.len())];
        // A trial names no rule, so branches without a choice can be queued. This keeps long chains of them off the stack.
        if self.is_trial
            && let Some(pairs) = self.only_pairs(shorter, owners.len(), &pair)?
        {
            return pairs.into_iter().try_for_each(|pair| self.require(None, pair));
        }
        for short in 0..shorter {
            if self.assign(short, &pair, &mut owners, &mut BTreeSet::new())? {
                continue;
            }
            let message = "a subschema has no compatible counterpart";
            self.reject(None, "COMBINED_TYPE_SUBSCHEMAS_CHANGED", message)?;
            // The likely counterpart reveals the field that has changed.
            let free = (0..owners.len()).filter(|long| owners[*long].is_none());
            let likely = free.map(|long| pair(short, long)).find(|it| it.0.kind() == it.1.kind());
            return likely.map_or(Ok(()), |pair| self.require(None, pair));
        }
        Ok(())
    }

    /// Returns the pairs if the kinds of the branches leave only one way to assign them.
    fn only_pairs(
        &mut self,
        shorter: usize,
        longer: usize,
        pair: &dyn Fn(usize, usize) -> Pair<'a>,
    ) -> Result<Option<Vec<Pair<'a>>>, Undecided> {
        let mut taken = BTreeSet::new();
        let mut pairs = Vec::new();
        for short in 0..shorter {
            self.report.work.spend(longer)?;
            let mut possible = (0..longer).filter(|long| {
                let (writer, reader) = pair(short, *long);
                writer.kind() == reader.kind() || !writer.is_plain() || !reader.is_plain()
            });
            match (possible.next(), possible.next()) {
                (Some(long), None) if taken.insert(long) => pairs.push(pair(short, long)),
                _ => return Ok(None),
            }
        }
        Ok(Some(pairs))
    }

    /// Finds a counterpart for the branch `short`, and moves other branches if necessary (Kuhn's algorithm).
    fn assign(
        &mut self,
        short: usize,
        pair: &dyn Fn(usize, usize) -> Pair<'a>,
        owners: &mut [Option<usize>],
        visited: &mut BTreeSet<usize>,
    ) -> Result<bool, Undecided> {
        // Most branches keep their order, so the free ones come first.
        for is_free in [true, false] {
            self.report.work.spend(1 + owners.len() / 64)?;
            for long in 0..owners.len() {
                if owners[long].is_none() != is_free
                    || visited.contains(&long)
                    || !self.trial(pair(short, long))?
                {
                    continue;
                }
                visited.insert(long);
                self.report.work.enter()?;
                let is_vacated = owners[long]
                    .map_or(Ok(true), |owner| self.assign(owner, pair, owners, visited))?;
                self.report.work.leave();
                if is_vacated {
                    owners[long] = Some(short);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
