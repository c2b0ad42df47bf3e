//! The rates at which the records of a partition are produced and consumed.
//!
//! Points are taken when the offset advances, because the lag rises between the commits of a healthy consumer too.

/// The number of points in a window.
const POINTS_MAX: usize = 5;

/// The least time between two points of the short and of the long window. The short one finds a slow consumer within a
/// minute, and the long one also if the producers write in bursts.
const SPACINGS_MS: [i64; 2] = [9_000, 59_000];

/// The factor by which production must exceed consumption, so that the timing of commits cannot explain the difference.
const MARGIN: f64 = 1.05;

/// The group's offset and the end offset at one time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub(super) ms: i64,
    pub(super) position: i64,
    pub(super) end: i64,
}

/// Rates in records per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rates {
    pub(super) produced: f64,
    pub(super) consumed: f64,
}

/// The points of both windows, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Trend([Vec<Point>; 2]);

impl Trend {
    pub(super) fn add(&mut self, point: Point) {
        for (points, spacing_ms) in self.0.iter_mut().zip(SPACINGS_MS) {
            if points.last().is_none_or(|last| point.ms - last.ms >= spacing_ms) {
                if points.len() == POINTS_MAX {
                    points.remove(0);
                }
                points.reserve_exact(1);
                points.push(point);
            }
        }
    }

    /// Returns the recent consumption rate, or 0 if it is unknown.
    pub(super) fn consumed(&self) -> f64 {
        let points = &self.0[0];
        points.first().zip(points.last()).map_or(0.0, |(from, to)| rates(from, to).consumed)
    }

    /// Returns the rates if the producers were faster in every part of a window. A single burst affects only one part.
    pub(super) fn falling_behind(&self) -> Option<Rates> {
        self.0.iter().zip(SPACINGS_MS).find_map(|(points, spacing_ms)| {
            let [first, _, .., last] = &points[..] else { return None };
            let whole = rates(first, last);
            let consumed = whole.consumed.max(rates(points.get(points.len() / 2)?, last).consumed);
            let mut parts = points.iter().zip(points.iter().skip(1));
            let is_slower = parts.all(|(from, to)| rates(from, to).produced > MARGIN * consumed);
            let is_complete = last.ms - first.ms >= 4 * spacing_ms;
            (is_complete && is_slower).then_some(whole)
        })
    }
}

fn rates(from: &Point, to: &Point) -> Rates {
    let seconds = (to.ms - from.ms).max(1) as f64 / 1e3;
    Rates {
        produced: to.end.saturating_sub(from.end) as f64 / seconds,
        consumed: to.position.saturating_sub(from.position) as f64 / seconds,
    }
}
