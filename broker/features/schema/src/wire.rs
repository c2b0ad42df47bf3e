//! Finds the schema of a record's key or value, which Confluent's serializers identify in a prefix or in a header.

use crate::MAGIC;

/// The header that identifies the schema of the key.
pub const KEY_HEADER: &str = "__key_schema_id";

/// The header that identifies the schema of the value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// The byte that precedes a GUID.
pub(crate) const GUID_MAGIC: u8 = 1;

/// The identifier of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaId {
    Id(u32),
    Guid([u8; 16]),
}

impl SchemaId {
    /// Returns the path of the schema in a registry's REST API.
    pub(crate) fn path(self) -> String {
        match self {
            Self::Id(_) => format!("schemas/ids/{self}"),
            Self::Guid(_) => format!("schemas/guids/{self}"),
        }
    }
}

/// Formats an ID as a number, and a GUID as a UUID with hyphens.
impl std::fmt::Display for SchemaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Guid(guid) => guid.iter().enumerate().try_for_each(|(index, byte)| {
                write!(f, "{}{byte:02x}", if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" })
            }),
        }
    }
}

/// A key or value without its schema identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Payload<'a> {
    /// The Protobuf message indexes if a header identifies the schema. Otherwise they are at the start of `body`.
    pub indexes: Option<&'a [u8]>,
    pub body: &'a [u8],
}

/// Returns the schema and the payload of a key or value, or `None` if it has no valid identifier.
///
/// `header` is the value of the record's last [`KEY_HEADER`] or [`VALUE_HEADER`]. As in Confluent's deserializers, it takes
/// precedence over a prefix, even if it is malformed.
#[inline]
pub fn find<'a>(header: Option<&'a [u8]>, data: &'a [u8]) -> Option<(SchemaId, Payload<'a>)> {
    let (id, rest) = match header.unwrap_or(data).split_first()? {
        (&MAGIC, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            (SchemaId::Id(u32::from_be_bytes(*id)), rest)
        }
        (&GUID_MAGIC, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            (SchemaId::Guid(*guid), rest)
        }
        _ => return None,
    };
    let payload = match header {
        Some(_) => Payload { indexes: Some(rest), body: data },
        None => Payload { indexes: None, body: rest },
    };
    Some((id, payload))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_takes_precedence_over_a_prefix() {
        let data = [0, 0, 0, 1, 2, 9];
        let prefixed = (SchemaId::Id(258), Payload { indexes: None, body: &[9] });
        assert_eq!(find(None, &data), Some(prefixed));
        let (id, payload) = find(Some(&[1; 18]), &data).unwrap();
        assert_eq!(id.to_string(), "01010101-0101-0101-0101-010101010101");
        assert_eq!(payload, Payload { indexes: Some(&[1]), body: &data });
        assert_eq!(find(Some(&[1; 16]), &data), None);
        assert_eq!(find(None, &data[..4]), None);
    }
}
