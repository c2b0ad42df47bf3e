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

/// Defines the methods of `Records` that are the same for all protocols. It takes the `Variant(ValueStruct)` of the
/// target assignment metadata, and uses the caller's key functions.
macro_rules! common_records {
    ($variant:ident($value:ident)) => {
        fn assignment_record(group: &StrBytes, epoch: i32, at_ms: i64) -> GroupRecord {
            let value = $value { assignment_epoch: epoch, assignment_timestamp: at_ms };
            record(assignment_key(group), Some(Value::$variant(value)))
        }

        fn member_tombstones(group: &StrBytes, member_id: &StrBytes) -> [GroupRecord; 3] {
            [current_key, target_key, member_key].map(|key| record(key(group, member_id), None))
        }
    };
}
pub(crate) use common_records;
