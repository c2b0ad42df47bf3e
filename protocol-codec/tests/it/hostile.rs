//! Tests with malformed messages. Decoding must not panic or allocate more than [`allocation_limit`], and any input
//! that is accepted must round-trip.
//!
//! The inputs are derived from the golden messages, so corruption occurs at every depth of every message. Seeds are
//! fixed, so failures are reproducible.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use protocol_codec::wire::allocation_limit;
use seeded_rng::SeededRng;

use crate::allocations::peak_of;
use crate::golden::{self, Golden};

/// Number of mutants of each golden message.
const MUTANTS: u64 = 100;

/// Decodes `bytes` as the golden message's type, and returns whether that succeeded.
fn decode(line: &Golden, version: i16, bytes: Vec<u8>) -> bool {
    let length = bytes.len();
    let bytes = Bytes::from(bytes);
    let checked = catch_unwind(AssertUnwindSafe(|| {
        let (decoded, peak) = peak_of(|| line.decode(version, bytes.clone()));
        let limit = allocation_limit(length);
        assert!(peak <= limit, "{peak} bytes were allocated for a frame of {length}");
        let Ok(decoded) = decoded else { return false };
        let written = decoded.encoded(version);
        let again =
            line.decode(version, written.clone()).expect("the re-encoded message must decode");
        assert_eq!(again.encoded(version), written);
        true
    }));
    checked.unwrap_or_else(|_| panic!("{} with {bytes:?}", line.title(version)))
}

fn every_version() -> impl Iterator<Item = (Golden, i16)> {
    golden::messages().flat_map(|line| {
        let versions = line.versions.clone();
        versions.into_iter().map(move |version| (line.clone(), version))
    })
}

#[test]
fn allocation_limit_matches_design() {
    for frame in [0, 1, 1_000, 1_000_000, 100 << 20] {
        let limit = allocation_limit(frame);
        assert!(limit <= 40 * frame + 32 * 1024);
        assert!(limit <= 128 << 20);
    }
}

#[test]
fn every_truncation_is_an_error() {
    for (line, version) in every_version() {
        assert!(decode(&line, version, line.bytes.to_vec()));
        for length in 0..line.bytes.len() {
            let truncated = line.bytes[..length].to_vec();
            assert!(
                !decode(&line, version, truncated),
                "{} truncated to {length}",
                line.title(version)
            );
        }
    }
}

#[test]
fn bytes_after_the_end_are_an_error() {
    for (line, version) in every_version() {
        let longer = [&line.bytes[..], &[0]].concat();
        assert!(!decode(&line, version, longer), "{}", line.title(version));
    }
}

#[test]
fn huge_lengths_at_every_position_are_harmless() {
    // Try the largest plain and compact length at every position, and similar values at a sample of positions.
    let everywhere: [&[u8]; 2] = [&[0x7f, 0xff, 0xff, 0xff], &[0xff, 0xff, 0xff, 0xff, 0x07]];
    let variants: [&[u8]; 3] = [&[0x80, 0, 0, 0], &[0xff, 0xff, 0xff, 0xff, 0x0f], &[0x7f, 0xff]];
    let mut random = SeededRng::new(4);
    for line in golden::messages() {
        let version = line.versions[0];
        for position in 0..line.bytes.len() {
            let variants = if random.index(8) == 0 { &variants[..] } else { &[] };
            for length in everywhere.iter().chain(variants) {
                let mut bytes = line.bytes.to_vec();
                let end = bytes.len().min(position + length.len());
                bytes.splice(position..end, length.iter().copied());
                decode(&line, version, bytes);
            }
        }
    }
}

/// The worst case for memory is an array with as many elements as bytes, each as small as possible.
#[test]
fn arrays_of_the_smallest_elements_stay_within_the_limit() {
    const FILLER: usize = 20_000;
    let mut random = SeededRng::new(1);
    for line in golden::messages().filter(|line| line.kind == "request") {
        let version = line.versions[0];
        for position in (0..line.bytes.len()).filter(|_| random.index(8) == 0) {
            for filler in [0, 1, 2] {
                for count in [&[0, 0, 0x4e, 0x20][..], &[0xa0, 0x9c, 0x01]] {
                    let head = &line.bytes[..position];
                    decode(&line, version, [head, count, &[filler; FILLER]].concat());
                }
            }
        }
    }
}

#[test]
fn mutants_are_harmless() {
    let mut random = SeededRng::new(2);
    for line in golden::messages() {
        for _ in 0..MUTANTS {
            let version = line.versions[random.index(line.versions.len())];
            let mut bytes = line.bytes.to_vec();
            for _ in 0..=random.index(4) {
                mutate(&mut random, &mut bytes);
            }
            decode(&line, version, bytes);
        }
    }
}

/// Decodes each message as another type or version.
#[test]
fn other_message_types_are_harmless() {
    let lines: Vec<_> = golden::messages().collect();
    let mut random = SeededRng::new(3);
    for line in &lines {
        for _ in 0..20 {
            let other = &lines[random.index(lines.len())];
            decode(line, line.versions[0], other.bytes.to_vec());
        }
    }
}

fn mutate(random: &mut SeededRng, bytes: &mut Vec<u8>) {
    let at = random.index(bytes.len() + 1);
    match random.index(5) {
        0 => bytes.truncate(at),
        1 => bytes.insert(at, random.next_u64() as u8),
        2 if at < bytes.len() => drop(bytes.remove(at)),
        3 if at < bytes.len() => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][random.index(5)],
        _ if at < bytes.len() => bytes[at] = random.next_u64() as u8,
        _ => bytes.push(random.next_u64() as u8),
    }
}
