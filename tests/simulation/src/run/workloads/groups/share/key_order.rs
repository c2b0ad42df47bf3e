//! Checks that a share group in key order delivers the records of each key in order and one at a time.

use std::collections::BTreeMap;

use super::deliveries::{Deliveries, Delivery};
use crate::run::report::count;

impl Deliveries {
    /// Checks that no later record of a delivery's key had been received before it was requested. A former leader can
    /// repeat an old record, so `is_known` selects the deliveries that the broker must know about.
    pub(super) fn check_not_overtaken(
        &self,
        delivery: &Delivery,
        is_known: impl Fn(&Delivery) -> bool,
    ) -> Result<(), String> {
        let &Delivery { partition, offset, requested, .. } = delivery;
        let Some(key) = &self.records[&(partition, offset)].key else { return Ok(()) };
        let later = self.records.range((partition, offset + 1)..=(partition, i64::MAX));
        let mut later = later
            .filter(|(_, history)| history.key.as_ref() == Some(key))
            .flat_map(|(_, history)| &history.deliveries);
        match later.find(|it| it.received < requested && is_known(it)) {
            Some(later) => Err(format!("{delivery:?} follows {later:?}, which has the same key")),
            None => Ok(()),
        }
    }

    /// Checks that each record was received only after the previous one of its key may have been finished. It runs at
    /// the end, when all lost fetches are known.
    pub(super) fn check_none_overtakes(&self, partition: i32) -> Result<(), String> {
        let mut previous = BTreeMap::new();
        for (_, history) in self.records.range((partition, 0)..=(partition, i64::MAX)) {
            let (Some(key), Some(first)) = (&history.key, history.deliveries.first()) else {
                continue;
            };
            let Some(before) = previous.insert(key, history) else { continue };
            count("share deliveries in key order");
            if !self.may_be_finished(partition, before, first.received) {
                return Err(format!("{first:?} overtakes the record with its key in {before:?}"));
            }
        }
        Ok(())
    }
}
