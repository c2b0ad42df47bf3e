//! Converts BER (X.690), which has indefinite lengths and segmented strings, to the DER that other parsers require.

use super::tlv;

const CONSTRUCTED: u8 = 0x20;
const OCTET_STRING: u8 = 0x04;
const INDEFINITE_LENGTH: u8 = 0x80;
const END_OF_CONTENTS: &[u8] = &[0, 0];

/// These limits bound the stack and the memory for a malformed file.
const DEPTH_MAX: usize = 32;
const ELEMENTS_MAX: usize = 1 << 18;

/// A value with a single-byte tag. A primitive one has `bytes`, and a constructed one has `children`.
#[derive(Debug)]
pub(super) struct Element {
    tag: u8,
    bytes: Vec<u8>,
    pub(super) children: Vec<Element>,
}

impl Element {
    /// Parses the first value of `input`, or returns `None` if it is malformed.
    pub(super) fn parse(mut input: &[u8]) -> Option<Self> {
        Self::read(&mut input, 0, &mut 0)
    }

    fn read(input: &mut &[u8], depth: usize, count: &mut usize) -> Option<Self> {
        *count += 1;
        if depth > DEPTH_MAX || *count > ELEMENTS_MAX {
            return None;
        }
        let [tag, first] = <[u8; 2]>::try_from(input.split_off(..2)?).ok()?;
        let mut element = Self { tag, bytes: Vec::new(), children: Vec::new() };
        let is_constructed = tag & CONSTRUCTED != 0;
        let length = match first {
            INDEFINITE_LENGTH if is_constructed => {
                while !input.starts_with(END_OF_CONTENTS) {
                    element.children.push(Self::read(input, depth + 1, count)?);
                }
                return input.split_off(..END_OF_CONTENTS.len()).map(|_| element);
            }
            0..=0x7f => usize::from(first),
            0x81..=0x84 => {
                let digits = input.split_off(..usize::from(first & 0x7f))?;
                digits.iter().fold(0_usize, |length, digit| (length << 8) | usize::from(*digit))
            }
            _ => return None,
        };
        let mut content = input.split_off(..length)?;
        if is_constructed {
            while !content.is_empty() {
                element.children.push(Self::read(&mut content, depth + 1, count)?);
            }
        } else {
            element.bytes = content.to_vec();
        }
        Some(element)
    }

    /// Returns the content of a string, with its segments joined.
    pub(super) fn octets(&self) -> Vec<u8> {
        self.bytes.iter().copied().chain(self.children.iter().flat_map(Self::octets)).collect()
    }

    /// Joins the segments of an implicitly tagged string, which [`Self::to_der`] cannot distinguish from a structure.
    pub(super) fn join_segments(&mut self) {
        *self = Self { tag: self.tag & !CONSTRUCTED, bytes: self.octets(), children: Vec::new() };
    }

    /// Returns the encoding with definite lengths and unsegmented octet strings.
    pub(super) fn to_der(&self) -> Vec<u8> {
        if self.tag == (OCTET_STRING | CONSTRUCTED) {
            return tlv(OCTET_STRING, &[&self.octets()]);
        }
        let children: Vec<u8> = self.children.iter().flat_map(Self::to_der).collect();
        tlv(self.tag, &[&self.bytes, &children])
    }
}
