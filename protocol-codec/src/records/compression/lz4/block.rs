//! Decodes one LZ4 block, as specified in the LZ4 Block Format Description.
//!
//! A block is a series of sequences. Each one appends some literal bytes, and then a match, which is a copy of earlier
//! output. The last sequence ends after its literals.
//!
//! ```text
//! token       high 4 bits: the number of literals; low 4 bits: the length of the match minus 4
//! extension   if the high bits are 15: bytes to add to that number, up to the first one below 255
//! literals
//! distance    uint16, little-endian: how far back the match starts; less than its length if it repeats a pattern
//! extension   if the low bits are 15
//! ```
//!
//! Decoding is most of the cost of an lz4 batch. On JSON, this decoder takes 20 to 55 % less time than the safe decoder
//! of `lz4_flex`, because its fast path needs fewer bounds checks and covers matches of up to 96 bytes instead of 18.

const MATCH_MIN: usize = 4;
/// The value of a token's field that is followed by an extension.
const EXTENDED: usize = 15;

/// The fixed sizes that [`short_sequence`] copies. A fixed size compiles to a few vector instructions.
const SHORT_LITERALS: usize = 16;
const MATCH_STEP: usize = 48;
/// The longest match of a short sequence.
const SHORT_MATCH: usize = 2 * MATCH_STEP;
/// The fixed size that the other sequences copy where possible.
const MEDIUM: usize = 64;

/// Decodes `input` into the start of `output` and returns the decoded length. The rest of `output` may be overwritten.
///
/// Returns `None` if the block is malformed or does not fit. The result never depends on the old contents of `output`.
pub(super) fn decode(mut input: &[u8], output: &mut [u8]) -> Option<usize> {
    let mut len = 0;
    loop {
        while let Some(next) = short_sequence(input, output, len) {
            (input, len) = next;
        }
        let token = usize::from(*input.split_off_first()?);
        let count = read_length(&mut input, token >> 4)?;
        copy_literals(input, output.get_mut(len..)?, count)?;
        (input, len) = (input.get(count..)?, len + count);
        if input.is_empty() {
            return Some(len);
        }
        let (distance, rest) = input.split_first_chunk()?;
        input = rest;
        let count = read_length(&mut input, token & EXTENDED)?.checked_add(MATCH_MIN)?;
        let from = len.checked_sub(usize::from(u16::from_le_bytes(*distance)))?;
        len = copy_match(output, from, len, count)?;
    }
}

/// Decodes a sequence with fixed-size copies, and returns the remaining input and the new length of the output.
///
/// Returns `None` unless the sequence is short, valid and far enough from the end of both buffers.
#[inline(always)]
fn short_sequence<'a>(input: &'a [u8], output: &mut [u8], len: usize) -> Option<(&'a [u8], usize)> {
    let [token, body @ ..] = input.first_chunk::<{ SHORT_LITERALS + 4 }>()?;
    let (literals, count) = (usize::from(token >> 4), usize::from(*token) & EXTENDED);
    if literals == EXTENDED {
        return None;
    }
    let &[low, high, extension] = body.get(literals..)?.first_chunk()?;
    let distance = usize::from(u16::from_le_bytes([low, high]));
    let extensions = usize::from(count == EXTENDED);
    let count = MATCH_MIN + count + extensions * usize::from(extension);
    // The narrower type shows the compiler that no sum overflows, so this is the only bounds check of the output.
    let len = u32::try_from(len).ok()? as usize;
    let output = output.get_mut(..len + SHORT_LITERALS + SHORT_MATCH)?;
    let to = len + literals;
    if count > SHORT_MATCH || count > distance || distance > to {
        return None;
    }
    output.get_mut(len..len + SHORT_LITERALS)?.copy_from_slice(body.get(..SHORT_LITERALS)?);
    let from = to - distance;
    output.copy_within(from..from + MATCH_STEP, to);
    if count > MATCH_STEP {
        output.copy_within(from + MATCH_STEP..from + SHORT_MATCH, to + MATCH_STEP);
    }
    Some((input.get(3 + literals + extensions..)?, to + count))
}

#[inline(always)]
fn read_length(input: &mut &[u8], field: usize) -> Option<usize> {
    let (mut length, mut has_more) = (field, field == EXTENDED);
    while has_more {
        let byte = *input.split_off_first()?;
        length = length.checked_add(usize::from(byte))?;
        has_more = byte == u8::MAX;
    }
    Some(length)
}

#[inline(always)]
fn copy_literals(input: &[u8], output: &mut [u8], count: usize) -> Option<()> {
    match (input.first_chunk::<MEDIUM>(), output.first_chunk_mut()) {
        (Some(from), Some(to)) if count <= MEDIUM => *to = *from,
        _ => output.get_mut(..count)?.copy_from_slice(input.get(..count)?),
    }
    Some(())
}

/// Appends `count` bytes that start at `from` to the first `len` bytes of `output`. Returns the new length.
#[inline(always)]
fn copy_match(output: &mut [u8], from: usize, mut len: usize, count: usize) -> Option<usize> {
    let end = len.checked_add(count).filter(|end| *end <= output.len() && from < len)?;
    if count <= MEDIUM.min(len - from) && len + MEDIUM <= output.len() {
        output.copy_within(from..from + MEDIUM, len);
        return Some(end);
    }
    // If the match overlaps its source, each step doubles the repeated pattern.
    while len < end {
        let step = (len - from).min(end - len);
        output.copy_within(from..from + step, len);
        len += step;
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Compares the result with `lz4_flex`. The buffers start with different contents, which must have no effect.
    fn assert_same_as_lz4_flex(block: &[u8], capacity: usize) {
        let (mut ours, mut theirs) = (vec![0xaa; capacity], vec![0x55; capacity]);
        let decoded = decode(block, &mut ours).map(|len| &ours[..len]);
        let expected = lz4_flex::block::decompress_into(block, &mut theirs).ok();
        assert_eq!(decoded, expected.map(|len| &theirs[..len]), "{block:?} {capacity}");
    }

    /// Appends a sequence. A `None` match makes it the last one.
    fn push_sequence(block: &mut Vec<u8>, literals: usize, found: Option<(u16, usize)>) {
        let extend = |block: &mut Vec<u8>, length: usize| {
            if let Some(rest) = length.checked_sub(EXTENDED) {
                block.extend(std::iter::repeat_n(u8::MAX, rest / 255));
                block.push((rest % 255) as u8);
            }
        };
        let count = found.map_or(0, |(_, count)| count - MATCH_MIN);
        block.push((literals.min(EXTENDED) << 4 | count.min(EXTENDED)) as u8);
        extend(block, literals);
        let start = block.len();
        block.extend((start..start + literals).map(|at| at as u8));
        if let Some((distance, _)) = found {
            block.extend(distance.to_le_bytes());
            extend(block, count);
        }
    }

    #[test]
    fn lengths_and_distances_around_the_fixed_sizes_match_lz4_flex() {
        for literals in [0, 1, 14, 15, 16, 17, 64, 65, 270] {
            for count in [4, 18, 19, 20, 47, 48, 49, 64, 65, 96, 97, 273, 274, 600] {
                // The first sequence produces 94 bytes, so the larger distances can be out of range.
                for distance in 0..120 {
                    let mut block = Vec::new();
                    push_sequence(&mut block, 90, Some((7, 4)));
                    push_sequence(&mut block, literals, Some((distance, count)));
                    push_sequence(&mut block, 30, None);
                    let len = 94 + literals + count + 30;
                    for capacity in [len - 31, len - 1, len, len + 200] {
                        assert_same_as_lz4_flex(&block, capacity);
                    }
                }
            }
        }
    }

    proptest! {
        #[test]
        fn corrupt_and_truncated_blocks_match_lz4_flex(
            sequences in vec((0..20_usize, 1..130_u16, 4..110_usize), 0..20),
            (at, byte) in any::<(usize, u8)>(),
            capacity in 0..2000_usize,
        ) {
            let mut block = Vec::new();
            push_sequence(&mut block, 120, Some((1, 4)));
            for (literals, distance, count) in sequences {
                push_sequence(&mut block, literals, Some((distance, count)));
            }
            push_sequence(&mut block, 5, None);
            let at = at % block.len();
            assert_same_as_lz4_flex(&block, capacity);
            assert_same_as_lz4_flex(&block[..at], capacity);
            block[at] = byte;
            assert_same_as_lz4_flex(&block, capacity);
        }
    }
}
