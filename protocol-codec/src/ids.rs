//! Distinct types for offsets, leader epochs, broker IDs and producer IDs, so that the compiler rejects a mix-up.
//!
//! Messages and record batches keep the integers of the wire format, where -1 means "none". Elsewhere, an absent value
//! is an `Option`. `from_wire` and `to_wire` convert between the two forms.
//!
//! Every type is formatted, parsed and serialized as its plain number.

use std::fmt;
use std::num::ParseIntError;
use std::ops::{Add, AddAssign, Sub};
use std::str::FromStr;

macro_rules! integer_type {
    ($(#[$attribute:meta])* $name:ident($integer:ty)) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $integer);

        impl $name {
            /// Converts a field of a message or file. Returns `None` if the field is negative.
            #[inline]
            #[must_use]
            pub fn from_wire(value: $integer) -> Option<Self> {
                (value >= 0).then_some(Self(value))
            }

            /// Returns the value for a field of a message or file, which is -1 for `None`.
            #[inline]
            #[must_use]
            pub fn to_wire(value: Option<Self>) -> $integer {
                value.map_or(-1, |value| value.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }

        #[cfg(feature = "serde")]
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serde::Serialize::serialize(&self.0, serializer)
            }
        }

        #[cfg(feature = "serde")]
        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <$integer as serde::Deserialize>::deserialize(deserializer).map(Self)
            }
        }
    };
}

integer_type! {
    /// The position of a record in a partition. The first record has offset 0, which is the default.
    ///
    /// Adding a number of records gives another offset, and the difference of two offsets is a number of records.
    #[derive(Default)]
    Offset(i64)
}

integer_type! {
    /// The term of a partition's leader (KIP-101). It starts at 0, which is the default, and never decreases.
    #[derive(Default)]
    LeaderEpoch(i32)
}

integer_type! {
    /// The `node.id` of a broker or a controller.
    BrokerId(i32)
}

integer_type! {
    /// The ID that the cluster assigns to an idempotent or transactional producer (KIP-98).
    ProducerId(i64)
}

impl Offset {
    /// The offset of the first record of a new partition.
    pub const ZERO: Self = Self(0);
    /// An upper bound for all offsets.
    pub const MAX: Self = Self(i64::MAX);
}

impl Add<i64> for Offset {
    type Output = Self;

    #[inline]
    fn add(self, records: i64) -> Self {
        Self(self.0 + records)
    }
}

impl AddAssign<i64> for Offset {
    #[inline]
    fn add_assign(&mut self, records: i64) {
        self.0 += records;
    }
}

impl Sub<i64> for Offset {
    type Output = Self;

    #[inline]
    fn sub(self, records: i64) -> Self {
        Self(self.0 - records)
    }
}

impl Sub for Offset {
    type Output = i64;

    #[inline]
    fn sub(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

impl LeaderEpoch {
    /// Returns the epoch of the next leader.
    #[inline]
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl BrokerId {
    /// Converts a list of IDs from a message. Negative IDs are kept, so that validation can report them.
    #[must_use]
    pub fn list_from_wire(ids: &[i32]) -> Vec<Self> {
        ids.iter().copied().map(Self).collect()
    }

    /// Converts a list of IDs for a message.
    #[must_use]
    pub fn list_to_wire(ids: &[Self]) -> Vec<i32> {
        ids.iter().map(|id| id.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_wire_values_are_absent() {
        assert_eq!([-2, -1, 0].map(Offset::from_wire), [None, None, Some(Offset(0))]);
        assert_eq!([None, Some(BrokerId(0))].map(BrokerId::to_wire), [-1, 0]);
    }

    #[test]
    fn values_are_formatted_as_plain_numbers() {
        assert_eq!(format!("{:05} {:?}", Offset(42), [BrokerId(1)]), "00042 [1]");
        assert_eq!("7".parse(), Ok(LeaderEpoch(7)));
    }
}
