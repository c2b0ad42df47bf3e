//! Groups adjacent segments that fit into one cleaned segment, so that repeated cleaning does not leave ever smaller
//! segments.

use std::ops::Range;

use protocol_codec::Offset;

/// The base offset and file sizes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSizes {
    pub(crate) base_offset: Offset,
    pub(crate) log_bytes: u64,
    pub(crate) offset_index_bytes: u64,
    pub(crate) time_index_bytes: u64,
}

/// The limits of one segment: `segment.bytes` and `segment.index.bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupLimits {
    pub(crate) log_bytes: u64,
    pub(crate) index_bytes: u64,
    /// No offset at or after this one is cleaned.
    pub(crate) end_offset: Offset,
}

/// Returns the groups in order, as non-empty index ranges of `segments`.
pub(crate) fn group(segments: &[SegmentSizes], limits: GroupLimits) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut sum = None::<SegmentSizes>;
    for (at, next) in segments.iter().enumerate() {
        // The next segment's base offset is an upper bound for the end offset, which saves a lookup.
        let end = segments.get(at + 1).map_or(limits.end_offset, |after| after.base_offset);
        let joined = sum.and_then(|sum| join(&sum, next, end, limits));
        match (joined, groups.last_mut()) {
            (Some(joined), Some(last)) => {
                last.end = at + 1;
                sum = Some(joined);
            }
            _ => {
                groups.push(at..at + 1);
                sum = Some(*next);
            }
        }
    }
    groups
}

/// Returns the combined sizes of `group` and `next`, which ends before `end`, if they fit into one segment.
fn join(
    group: &SegmentSizes,
    next: &SegmentSizes,
    end: Offset,
    limits: GroupLimits,
) -> Option<SegmentSizes> {
    let sum = SegmentSizes {
        base_offset: group.base_offset,
        log_bytes: group.log_bytes + next.log_bytes,
        offset_index_bytes: group.offset_index_bytes + next.offset_index_bytes,
        time_index_bytes: group.time_index_bytes + next.time_index_bytes,
    };
    let in_range = (end.0 - 1).saturating_sub(group.base_offset.0) <= i64::from(i32::MAX);
    let fits = sum.log_bytes <= limits.log_bytes
        && sum.offset_index_bytes <= limits.index_bytes
        && sum.time_index_bytes <= limits.index_bytes
        && (next.log_bytes == 0 || in_range);
    fits.then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(base_offset: i64, log_bytes: u64) -> SegmentSizes {
        SegmentSizes {
            base_offset: Offset(base_offset),
            log_bytes,
            offset_index_bytes: log_bytes / 10,
            time_index_bytes: 12,
        }
    }

    fn groups(segments: &[SegmentSizes], log_bytes: u64, index_bytes: u64) -> Vec<Range<usize>> {
        group(
            segments,
            GroupLimits { log_bytes, index_bytes, end_offset: Offset(i64::from(i32::MAX) + 2) },
        )
    }

    #[test]
    fn groups_adjacent_segments_up_to_segment_size() {
        let segments = [segment(0, 100), segment(10, 100), segment(20, 100), segment(30, 250)];
        assert_eq!(groups(&segments, 300, 1000), [0..3, 3..4]);
        assert_eq!(groups(&segments, 299, 1000), [0..2, 2..3, 3..4]);
        assert_eq!(groups(&segments, 1, 1000), [0..1, 1..2, 2..3, 3..4]);
        assert_eq!(groups(&[], 1, 1), []);
    }

    #[test]
    fn respects_index_size_limit() {
        let segments = [segment(0, 100), segment(10, 100), segment(20, 100)];
        assert_eq!(groups(&segments, 1000, 24), [0..2, 2..3]);
        assert_eq!(groups(&segments, 1000, 20), [0..1, 1..2, 2..3]);
    }

    #[test]
    fn offsets_must_fit_into_the_index_of_the_first_segment() {
        let far = i64::from(i32::MAX);
        let ends_at = |end_offset| {
            let segments = [segment(0, 1), segment(10, 1)];
            group(&segments, GroupLimits { log_bytes: 9, index_bytes: 99, end_offset })
        };
        assert_eq!(ends_at(Offset(far + 1)).len(), 1);
        assert_eq!(ends_at(Offset(far + 2)), [0..1, 1..2]);
        // An empty segment has no offsets to index.
        let segments = [segment(0, 1), segment(far + 5, 0)];
        let limits = GroupLimits { log_bytes: 9, index_bytes: 99, end_offset: Offset(far + 9) };
        assert_eq!(group(&segments, limits).len(), 1);
    }
}
