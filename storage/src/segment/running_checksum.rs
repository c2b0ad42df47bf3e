//! The CRC-32C of a `.log` file, updated by each append, so that a sealed segment need not be read again.
//!
//! A batch already has the CRC of all but its first bytes. CRCs are linear: that of `a` followed by `b` is
//! `crc(a) * x^(8 * len(b)) + crc(b)`, modulo the CRC's polynomial. `crc32c::crc32c_combine` computes the same, but
//! builds its tables in every call.

use std::array::from_fn;
use std::io::IoSlice;
use std::mem;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use super::BatchInfo;
use crate::fs::Crc;

/// The bytes of a batch that its CRC does not cover. The last four are the CRC.
const PREFIX_BYTES: usize = 21;
/// The Castagnoli polynomial. In this notation, the highest bit is the coefficient of `x^0`.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;
/// A smaller append is checksummed directly, which is faster than the multiplications.
const COMBINED_BYTES_MIN: u64 = 512;

/// `POWERS[i][n]` is `x^(8 * n * 256^i)`.
static POWERS: LazyLock<[[u32; 256]; 4]> = LazyLock::new(|| {
    let mut power = ONE >> 8;
    from_fn(|_| {
        let base = mem::replace(&mut power, ONE);
        from_fn(|_| {
            let next = multiply(power, base);
            mem::replace(&mut power, next)
        })
    })
});

/// The number of checksummed bytes in the upper half, and their CRC in the lower half.
#[derive(Debug, Default)]
pub(super) struct RunningChecksum(AtomicU64);

impl RunningChecksum {
    /// Returns the CRC if it covers exactly `size` bytes. It does not if an earlier process wrote some of them.
    pub(super) fn get(&self, size: u64) -> Option<u32> {
        let packed = self.0.load(Ordering::Acquire);
        (packed >> 32 == size).then_some(packed as u32)
    }

    /// Records the CRC of the first `size` bytes, or that it is unknown.
    pub(super) fn set(&self, size: u64, crc: Option<u32>) {
        self.0.store(crc.map_or(0, |crc| (size << 32) | u64::from(crc)), Ordering::Release);
    }
}

/// Extends `crc` by `parts`, which consist of `batches`.
pub(super) fn extend(mut crc: u32, parts: &[IoSlice<'_>], batches: &[BatchInfo]) -> Option<u32> {
    if batches.iter().all(|batch| batch.size < COMBINED_BYTES_MIN) {
        return Some(parts.iter().fold(crc, |crc, part| append(crc, part)));
    }
    let mut bytes = parts.iter().flat_map(|part| part.iter());
    for batch in batches {
        let mut prefix = [0; PREFIX_BYTES];
        for byte in &mut prefix {
            *byte = *bytes.next()?;
        }
        let covered = u32::try_from(batch.size).ok()?.checked_sub(PREFIX_BYTES as u32)?;
        // This skips within a part in constant time.
        bytes.nth(covered.checked_sub(1)? as usize)?;
        crc = append(crc, &prefix);
        for (powers, digit) in POWERS.iter().zip(covered.to_le_bytes()) {
            if digit > 0 {
                crc = multiply(crc, *powers.get(usize::from(digit))?);
            }
        }
        crc ^= u32::from_be_bytes(*prefix.last_chunk()?);
    }
    Some(crc)
}

fn append(crc: u32, bytes: &[u8]) -> u32 {
    let mut crc = Crc::resume(crc);
    crc.update(bytes);
    crc.value()
}

/// Multiplies two polynomials by Horner's method.
fn multiply(a: u32, b: u32) -> u32 {
    (0..32).fold(0, |sum, bit| (sum >> 1) ^ ((sum & 1) * POLYNOMIAL) ^ (((a >> bit) & 1) * b))
}
