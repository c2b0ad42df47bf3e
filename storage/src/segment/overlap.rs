//! Finds segments that start inside an earlier one, as after two copies of a log into one directory.

use protocol_codec::Offset;

use crate::files::sealed_checksums::SealedChecksums;

/// Returns the indexes of the leftovers of the first copy among the sorted `bases`. `contains` returns whether the
/// segment at an index has batches at or after an offset.
///
/// A leftover is sealed but has no checksum, so only the predecessors of such segments are read.
pub(crate) fn find_leftovers<E>(
    bases: &[Offset],
    checksums: &SealedChecksums,
    contains: impl Fn(usize, Offset) -> Result<bool, E>,
) -> Result<Vec<usize>, E> {
    let mut leftovers = Vec::new();
    let mut previous = 0;
    for (index, base) in bases.iter().enumerate().take(bases.len().saturating_sub(1)).skip(1) {
        if checksums.log_bytes(*base).is_none() && contains(previous, *base)? {
            leftovers.push(index);
        } else {
            previous = index;
        }
    }
    Ok(leftovers)
}
