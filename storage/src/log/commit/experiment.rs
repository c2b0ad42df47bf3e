//! Decides whether an option lowers the cost by occasionally trying the opposite. It does no I/O and reads no clock.
//!
//! Costs are compared by the median of short blocks of commits, so that one stall of a client or the disk is ignored.

/// Large and small commits often alternate, so a block has an even number of them.
const BLOCK_COMMITS: u32 = 4;
const TRIAL_BLOCKS: usize = 7;
/// A trial ends early if each of its first [`EARLY_BLOCKS`] blocks costs this many times as much as the current choice.
const HOPELESS_RATIO: f64 = 1.4;
const EARLY_BLOCKS: usize = 2;
/// The blocks between two trials. The interval doubles while the trials lose, until they take about 1 % of the commits.
const INTERVAL_BLOCKS_MIN: usize = 16;
const INTERVAL_BLOCKS_MAX: usize = 512;
/// On a slow disk, the interval also ends once its commits have taken this long.
const INTERVAL_SECONDS_MAX: f64 = 12.0;

/// The choice for one option, which is off at first.
#[derive(Debug, Default)]
pub(super) struct Experiment {
    is_on: bool,
    /// The cost of the opposite choice, while this one is on trial.
    cost_to_beat: Option<f64>,
    /// The cost per byte of the latest blocks.
    costs: [f64; TRIAL_BLOCKS],
    /// Number of complete blocks since a trial began or ended.
    blocks: usize,
    interval_blocks: usize,
    /// The duration of the commits since the last trial began.
    seconds: f64,
    /// The commits, cost and bytes of the incomplete block.
    block: (u32, f64, f64),
}

impl Experiment {
    pub(super) fn is_on(&self) -> bool {
        self.is_on
    }

    pub(super) fn is_trial(&self) -> bool {
        self.cost_to_beat.is_some()
    }

    /// Records the `cost` of a commit of `bytes` bytes that used the current choice and took `seconds`.
    pub(super) fn record(&mut self, cost: f64, bytes: f64, seconds: f64) {
        self.seconds += seconds;
        let (commits, cost, bytes) = (self.block.0 + 1, self.block.1 + cost, self.block.2 + bytes);
        self.block = (commits, cost, bytes);
        if commits < BLOCK_COMMITS {
            return;
        }
        self.block = (0, 0.0, 0.0);
        self.costs.rotate_right(1);
        self.costs[0] = cost / bytes;
        self.blocks += 1;
        let is_due = self.blocks >= self.interval_blocks || self.seconds >= INTERVAL_SECONDS_MAX;
        match self.cost_to_beat {
            Some(cost_to_beat) => self.evaluate_trial(cost_to_beat),
            None if is_due && self.blocks >= INTERVAL_BLOCKS_MIN => {
                self.seconds = 0.0;
                self.cost_to_beat = Some(self.median());
                (self.is_on, self.interval_blocks, self.blocks) = (!self.is_on, self.blocks, 0);
            }
            None => {}
        }
    }

    fn evaluate_trial(&mut self, cost_to_beat: f64) {
        let is_hopeless = self.blocks == EARLY_BLOCKS
            && self.costs[..EARLY_BLOCKS].iter().all(|cost| *cost > HOPELESS_RATIO * cost_to_beat);
        if !is_hopeless && self.blocks < TRIAL_BLOCKS {
            return;
        }
        if is_hopeless || self.median() >= cost_to_beat {
            self.is_on = !self.is_on;
            self.interval_blocks = (2 * self.interval_blocks).min(INTERVAL_BLOCKS_MAX);
        } else {
            self.interval_blocks = INTERVAL_BLOCKS_MIN;
        }
        (self.cost_to_beat, self.blocks) = (None, 0);
    }

    fn median(&self) -> f64 {
        let mut costs = self.costs;
        costs.sort_unstable_by(f64::total_cmp);
        costs[TRIAL_BLOCKS / 2]
    }
}
