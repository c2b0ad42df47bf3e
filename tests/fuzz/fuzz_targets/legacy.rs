//! Fuzzes the conversion of message formats 0 and 1. The input is used as it is, and as one message with a valid length
//! and checksum. Nothing may panic, and a converted message must be fully readable.

#![no_main]

mod corpus;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use protocol_codec::records::{BatchView, legacy};

fuzz_target!(init: corpus::add(&seeds()), |data: &[u8]| {
    let _ = legacy::convert(Bytes::copy_from_slice(data), 0);
    if data.len() <= 16 {
        return;
    }
    let mut message = data.to_vec();
    message[16] &= 1;
    let mut crc = flate2::Crc::new();
    crc.update(&message[16..]);
    message[8..12].copy_from_slice(&(data.len() as u32 - 12).to_be_bytes());
    message[12..16].copy_from_slice(&crc.sum().to_be_bytes());
    let Ok(batch) = legacy::convert(message.into(), 0) else { return };
    let view = BatchView::read(&batch).expect("a converted batch parses");
    view.verify_checksum().expect("a converted batch has a valid checksum");
    let records = view.plain_records(2 * legacy::WRAPPER_BYTES_MAX).expect("it decompresses");
    assert_eq!(records.iter().flatten().count(), view.header().records_count as usize);
});

fn seeds() -> Vec<Vec<u8>> {
    let unhex = |line: &str| -> Vec<u8> {
        let starts = (2..line.len()).step_by(2);
        starts.map(|at| u8::from_str_radix(&line[at..at + 2], 16).expect("it is hex")).collect()
    };
    let lines = include_str!("../../../protocol-codec/tests/golden/legacy.txt").lines();
    lines.filter(|line| !line.starts_with('#')).map(unhex).collect()
}
