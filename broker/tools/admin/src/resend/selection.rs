//! A set of records of one topic, written as `0:5,0:7-9,1:2`.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Serialize, Serializer};

/// The partitions and offsets of records. It is displayed and serialized in the form that [`Self::parse`] reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection(pub BTreeSet<(i32, i64)>);

/// Invalid text for a [`Selection`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectionError {
    #[error("invalid offsets {0:?}; expected PARTITION:OFFSET or PARTITION:FIRST-LAST")]
    Invalid(String),
    #[error("more than {0} records are selected; send them in several parts")]
    TooMany(usize),
}

impl Selection {
    /// Parses a comma-separated list of `PARTITION:OFFSET` and `PARTITION:FIRST-LAST`.
    ///
    /// # Errors
    /// The text is invalid or has more than `records_max` offsets.
    pub fn parse(text: &str, records_max: usize) -> Result<Self, SelectionError> {
        let range = |item: &str| {
            let (partition, offsets) = item.split_once(':')?;
            let (first, last) = offsets.split_once('-').unwrap_or((offsets, offsets));
            let offsets = first.parse::<i64>().ok()?..=last.parse().ok()?;
            (!offsets.is_empty()).then_some((partition.parse::<i32>().ok()?, offsets))
        };
        let mut records = BTreeSet::new();
        let mut count = 0;
        for item in text.split(',') {
            let invalid = || SelectionError::Invalid(item.to_owned());
            let (partition, offsets) = range(item).ok_or_else(invalid)?;
            for offset in offsets {
                count += 1;
                if count > records_max {
                    return Err(SelectionError::TooMany(records_max));
                }
                records.insert((partition, offset));
            }
        }
        Ok(Self(records))
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut records = self.0.iter().copied().peekable();
        let mut separator = "";
        while let Some((partition, first)) = records.next() {
            write!(f, "{separator}{partition}:{first}")?;
            let mut last = first;
            while records.next_if_eq(&(partition, last.saturating_add(1))).is_some() {
                last += 1;
            }
            if last > first {
                write!(f, "-{last}")?;
            }
            separator = ",";
        }
        Ok(())
    }
}

impl Serialize for Selection {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_ranges_and_rejects_invalid_text() {
        let parsed = Selection::parse("1:9,0:7-8,0:5,0:8", 5).unwrap();
        assert_eq!(parsed.to_string(), "0:5,0:7-8,1:9");
        assert_eq!(Selection::parse("0:0-9223372036854775807", 5), Err(SelectionError::TooMany(5)));
        for wrong in ["", "5", "0:-1", "0:2-1", "0:1,"] {
            assert!(matches!(Selection::parse(wrong, 5), Err(SelectionError::Invalid(_))));
        }
    }
}
