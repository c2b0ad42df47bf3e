//! Helpers that build the `__consumer_offsets` records of all KIP-848 style protocols.

use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};

use crate::group::record::GroupRecord;

/// Builds a record, or a tombstone if `value` is `None`.
pub(crate) fn record(key: Key, value: Option<Value>) -> GroupRecord {
    GroupRecord::Modern { key, value }
}

/// Defines functions that build a [`Key`] from its string fields: `fn name(fields) -> Variant(KeyStruct);`.
macro_rules! record_keys {
    ($(fn $name:ident($($field:ident),+) -> $variant:ident($key:ident);)+) => {$(
        fn $name($($field: &StrBytes),+) -> Key {
            use protocol_codec::coordinator_records::consumer_offsets::$key;
            Key::$variant($key { $($field: $field.clone()),+ })
        }
    )+};
}
pub(crate) use record_keys;
