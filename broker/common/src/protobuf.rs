//! A reader for the Protobuf wire format: numbered fields that hold a number or bytes.

/// The raw value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// A varint, or 4 or 8 bytes.
    Number(u64),
    Bytes(&'a [u8]),
}

/// Returns the fields of a message. The iterator ends after an error.
pub fn fields(mut bytes: &[u8]) -> impl Iterator<Item = Result<(u64, Value<'_>), &'static str>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let field = next(&mut bytes);
        if field.is_err() {
            bytes = &[];
        }
        Some(field)
    })
}

fn next<'a>(bytes: &mut &'a [u8]) -> Result<(u64, Value<'a>), &'static str> {
    let tag = varint(bytes)?;
    let value = match tag & 7 {
        0 => Value::Number(varint(bytes)?),
        1 => Value::Number(u64::from_le_bytes(array(bytes)?)),
        2 => {
            let length = usize::try_from(varint(bytes)?).map_err(|_| "a length is too large")?;
            let (taken, rest) = bytes.split_at_checked(length).ok_or("unexpected end of data")?;
            *bytes = rest;
            Value::Bytes(taken)
        }
        5 => Value::Number(u32::from_le_bytes(array(bytes)?).into()),
        _ => return Err("unknown wire type"),
    };
    Ok((tag >> 3, value))
}

/// Reads an unsigned varint and advances `bytes` past it.
///
/// # Errors
/// The data ends early, or the varint is longer than ten bytes.
pub fn varint(bytes: &mut &[u8]) -> Result<u64, &'static str> {
    let mut number = 0_u64;
    for shift in (0..64).step_by(7) {
        let [byte] = array(bytes)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err("a varint is too long")
}

/// Reads `N` bytes and advances `bytes` past them.
///
/// # Errors
/// Fewer than `N` bytes remain.
pub fn array<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], &'static str> {
    let (taken, rest) = bytes.split_first_chunk().ok_or("unexpected end of data")?;
    *bytes = rest;
    Ok(*taken)
}
