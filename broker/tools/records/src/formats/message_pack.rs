//! Converts MessagePack to JSON. It builds no tree, which would take dozens of bytes for each byte of untrusted input.

use protocol_codec::json::JsonWriter;
use rmpv::ValueRef;
use rmpv::decode::read_value_ref;

const DEPTH_MAX: usize = 64;

/// A scalar, or the header of a collection with its length.
enum Token<'a> {
    Scalar(ValueRef<'a>),
    Array(usize),
    Map(usize),
}

/// Returns `None` unless the input is exactly one value. Binary data becomes base64, and map keys become strings.
pub(super) fn to_json(mut input: &[u8]) -> Option<String> {
    let mut out = JsonWriter::new();
    convert(&mut input, &mut out, DEPTH_MAX)?;
    input.is_empty().then(|| out.finish())
}

/// The markers are those of the array and map format families in the MessagePack specification.
fn read_token<'a>(input: &mut &'a [u8]) -> Option<Token<'a>> {
    let bytes: &'a [u8] = input;
    let (&marker, rest) = bytes.split_first()?;
    let (length, length_bytes) = match marker {
        0x80..=0x9f => (usize::from(marker & 0x0f), 0),
        // The specification never uses this marker, but the library reads it as nil.
        0xc1 => return None,
        0xdc | 0xde => (0, 2),
        0xdd | 0xdf => (0, 4),
        _ => return read_value_ref(input).ok().map(Token::Scalar),
    };
    let (digits, rest) = rest.split_at_checked(length_bytes)?;
    *input = rest;
    let length = digits.iter().fold(length, |length, byte| (length << 8) | usize::from(*byte));
    let is_map = matches!(marker, 0x80..=0x8f | 0xde | 0xdf);
    Some(if is_map { Token::Map(length) } else { Token::Array(length) })
}

fn convert(input: &mut &[u8], out: &mut JsonWriter, depth_left: usize) -> Option<()> {
    let depth_left = depth_left.checked_sub(1)?;
    match read_token(input)? {
        Token::Array(length) => {
            out.begin_array();
            for _ in 0..length {
                convert(input, out, depth_left)?;
            }
            out.end_array();
        }
        Token::Map(length) => {
            out.begin_object();
            for _ in 0..length {
                match read_token(input)? {
                    Token::Scalar(ValueRef::String(key)) => out.key(key.as_str()?),
                    // Without an exponent, a number of 9 bytes can have over 300 digits.
                    Token::Scalar(ValueRef::F64(key)) => out.key(&format!("{key:?}")),
                    Token::Scalar(key) => out.key(&key.to_string()),
                    Token::Array(_) | Token::Map(_) => return None,
                }
                convert(input, out, depth_left)?;
            }
            out.end_object();
        }
        Token::Scalar(ValueRef::Nil) => out.null(),
        Token::Scalar(ValueRef::Boolean(value)) => out.bool(value),
        Token::Scalar(ValueRef::Integer(value)) => out.json(&value.to_string()),
        // Widening would turn 0.1 into 0.10000000149011612, which a filter for 0.1 misses.
        Token::Scalar(ValueRef::F32(value)) => out.float(value.to_string().parse().ok()?),
        Token::Scalar(ValueRef::F64(value)) => out.float(value),
        Token::Scalar(ValueRef::String(text)) => out.string(text.as_str()?),
        Token::Scalar(ValueRef::Binary(bytes) | ValueRef::Ext(_, bytes)) => out.base64(bytes),
        Token::Scalar(ValueRef::Array(_) | ValueRef::Map(_)) => return None,
    }
    Some(())
}
