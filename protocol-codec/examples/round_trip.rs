//! Encodes a request as a client does, and decodes it as a broker does:
//! `cargo run -p protocol-codec --example round_trip`.
#![allow(clippy::print_stdout, reason = "an example prints its result")]

use std::error::Error;

use bytes::BytesMut;
use protocol_codec::frame::{FrameDecoder, encode_request};
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::{Message as _, heartbeat};
use protocol_codec::wire::Reader;
use tokio_util::codec::Decoder as _;

const FRAME_BYTES_MAX: usize = 1024;

fn main() -> Result<(), Box<dyn Error>> {
    let request = heartbeat::Request { group_id: "castle".into(), ..Default::default() };
    let version = heartbeat::Request::MAX_VERSION;
    let correlation_id = 1;
    let mut bytes =
        encode_request(BytesMut::new(), version, correlation_id, Some("example"), &request)?.buf;
    println!("{bytes:x}");

    let frame = FrameDecoder::new(FRAME_BYTES_MAX).decode(&mut bytes)?;
    let mut reader = Reader::new(frame.ok_or("the frame is incomplete")?);
    let header = RequestHeader::decode(&mut reader)?;
    let decoded = heartbeat::Request::decode(&mut reader, header.api_version)?;
    reader.finish()?;
    println!("{header:?}\n{decoded:?}");
    Ok(())
}
