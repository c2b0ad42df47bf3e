//! Decides which local segments form the next remote segment.

use protocol_codec::Offset;
use storage::{LocalSegment, LogConfig};

/// Small segments are combined up to this size, which needs 36 PUTs per GiB including the footers and manifests.
const COMBINED_BYTES_MAX: u64 = 512 << 20;

/// The maximum difference between the largest timestamps of combined segments.
const COMBINED_MS_MAX: u64 = 60 * 60 * 1000;

/// Retention deletes whole remote segments, so combined segments cover at most this fraction of the retention.
const RETENTION_DIVISOR: u64 = 10;

/// Returns the end of the segments that `remote.copy.lag.ms` and `remote.copy.lag.bytes` no longer delay (KIP-1241).
/// A segment is due when it is old enough, or when enough newer data follows it.
pub(super) fn due_end(segments: &[LocalSegment], config: &LogConfig, now_ms: i64) -> Offset {
    let lag_ms = config.effective_copy_lag_ms();
    let lag_bytes = config.effective_copy_lag_bytes();
    if lag_ms == 0 || lag_bytes == 0 || lag_ms < 0 && lag_bytes < 0 {
        return Offset::MAX;
    }
    let mut newer_bytes: u64 = segments.iter().map(|segment| segment.size).sum();
    for segment in segments {
        newer_bytes -= segment.size;
        let age_ms = now_ms.saturating_sub(segment.largest_timestamp_ms);
        // A future timestamp would otherwise keep the segment on the local disk.
        let is_old = lag_ms > 0 && (age_ms >= lag_ms || age_ms < 0);
        if !is_old && !u64::try_from(lag_bytes).is_ok_and(|lag_bytes| newer_bytes >= lag_bytes) {
            return segment.base_offset;
        }
    }
    Offset::MAX
}

/// Returns the end of the remote segment that begins at `from`, or `None` if no local segment ends in `from..=limit`.
pub(super) fn segment_end(
    segments: &[LocalSegment],
    from: Offset,
    limit: Offset,
    config: &LogConfig,
) -> Option<Offset> {
    let cap = |max: u64, retention: i64| match u64::try_from(retention) {
        Ok(retention) if config.cleanup_policy.delete => max.min(retention / RETENTION_DIVISOR),
        _ => max,
    };
    let bytes_max = cap(COMBINED_BYTES_MAX, config.retention_bytes);
    let ms_max = cap(COMBINED_MS_MAX, config.retention_ms);
    let mut candidates = segments
        .iter()
        .skip_while(|segment| segment.end_offset <= from)
        .take_while(|segment| !segment.is_active && segment.end_offset <= limit);
    let first = candidates.next()?;
    let mut size = first.size;
    let combined = candidates.take_while(|segment| {
        size += segment.size;
        size <= bytes_max
            && segment.largest_timestamp_ms.abs_diff(first.largest_timestamp_ms) <= ms_max
    });
    Some(combined.last().unwrap_or(first).end_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns four sealed segments and an active one, each with 10 offsets and 100 bytes, one second apart.
    fn segments() -> Vec<LocalSegment> {
        let segment = |index: i64| LocalSegment {
            base_offset: Offset(10 * index),
            end_offset: Offset(10 * index + 10),
            size: 100,
            largest_timestamp_ms: 1_000 * index,
            modified_ms: 0,
            is_active: index == 4,
        };
        (0..5).map(segment).collect()
    }

    #[test]
    fn the_first_copy_lag_that_is_reached_releases_a_segment() {
        for (lag_ms, lag_bytes, local_ms, expected) in [
            (0, 1_000, -1, i64::MAX),
            (9_000, 0, -1, i64::MAX),
            (-1, -1, -1, i64::MAX),
            (9_000, -1, -1, 0),
            (4_000, -1, -1, 20),
            (-1, -1, 4_000, 20),
            (4_000, 200, -1, 30),
            (3_000, 400, -1, 30),
        ] {
            let config = LogConfig {
                remote_copy_lag_ms: lag_ms,
                remote_copy_lag_bytes: lag_bytes,
                local_retention_ms: local_ms,
                ..LogConfig::default()
            };
            assert_eq!(due_end(&segments(), &config, 5_000).0, expected, "{lag_ms} {lag_bytes}");
        }
    }

    #[test]
    fn combined_segments_cover_at_most_a_tenth_of_the_retention() {
        for (from, limit, retention_ms, retention_bytes, expected) in [
            (0, 50, -1, -1, Some(40)),
            (15, 30, -1, -1, Some(30)),
            (15, 19, -1, -1, None),
            (40, 50, -1, -1, None),
            (0, 50, 25_000, -1, Some(30)),
            (0, 50, -1, 2_500, Some(20)),
            (10, 50, 0, 0, Some(20)),
        ] {
            let config = LogConfig { retention_ms, retention_bytes, ..LogConfig::default() };
            let end = segment_end(&segments(), Offset(from), Offset(limit), &config);
            assert_eq!(end, expected.map(Offset), "{from} {retention_ms} {retention_bytes}");
        }
    }
}
