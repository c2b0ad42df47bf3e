//! Consumer lag of a log, excluding offsets that a consumer cannot read.

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;

use super::Log;

/// Largest lag that is checked for consisting only of transaction markers. A larger lag is assumed to include records.
const MARKERS_MAX: i64 = 100;
/// Read size that fits `MARKERS_MAX` markers of 78 bytes each.
const MARKER_BYTES_MAX: usize = 8 << 10;

impl Log {
    /// Returns the number of offsets from `committed` to the last stable offset, or 0 if they are all transaction
    /// markers.
    ///
    /// Clients never deliver markers, so many do not commit past them. Open transactions do not count as lag.
    pub fn consumer_lag(&self, committed: Offset) -> i64 {
        let end = self.last_stable_offset();
        let lag = end.0.saturating_sub(committed.0).max(0);
        if (1..=MARKERS_MAX).contains(&lag) && self.has_only_markers(committed, end) {
            0
        } else {
            lag
        }
    }

    fn has_only_markers(&self, from: Offset, to: Offset) -> bool {
        let read = self.read(from, MARKER_BYTES_MAX, to, false);
        let Some(bytes) = read.ok().and_then(|slices| slices.to_bytes().ok()) else { return false };
        let (mut rest, mut next) = (&*bytes, from);
        while next < to {
            match BatchHeader::read(rest) {
                Ok(header) if header.attributes.is_control() => {
                    next = Offset(header.last_offset()) + 1;
                    rest = rest.get(header.size()..).unwrap_or_default();
                }
                _ => return false,
            }
        }
        true
    }
}
