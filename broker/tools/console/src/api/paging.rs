//! Search, sort orders and pagination for the long lists.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;

/// A sort key, whether it needs details that other brokers must supply, and its ascending order.
pub(super) type SortOrder<Row> = (&'static str, bool, fn(&Row, &Row) -> Ordering);

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct PageQuery {
    /// Words that an item must all contain, in any case.
    search: String,
    /// The index of the page's first item among the matching ones.
    from: usize,
    /// The argument of [`sort_order`], for the lists that have several orders.
    pub(super) sort: String,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    matching: usize,
    total: usize,
}

impl PageQuery {
    /// Returns up to `limit` of the items whose `text` matches the search.
    pub(super) fn page<T>(
        &self,
        items: Vec<T>,
        limit: usize,
        text: impl Fn(&T) -> String,
    ) -> (Vec<T>, Counts) {
        let (matching, counts) = self.search(items, text);
        (self.slice(matching, limit), counts)
    }

    /// Returns all items whose `text` matches the search.
    pub(super) fn search<T>(
        &self,
        mut items: Vec<T>,
        text: impl Fn(&T) -> String,
    ) -> (Vec<T>, Counts) {
        let total = items.len();
        let search = self.search.to_lowercase();
        items.retain(|item| {
            let text = text(item).to_lowercase();
            search.split_whitespace().all(|word| text.contains(word))
        });
        let counts = Counts { matching: items.len(), total };
        (items, counts)
    }

    /// Returns up to `limit` items from the start of the page.
    pub(super) fn slice<T>(&self, matching: Vec<T>, limit: usize) -> Vec<T> {
        matching.into_iter().skip(self.from).take(limit).collect()
    }
}

/// Returns the order that `sort` names, and whether it is reversed by the prefix `-`. The default is the first order.
///
/// # Errors
/// Status 400 if no order has this key.
pub(super) fn sort_order<Row>(
    sort: &str,
    orders: &[SortOrder<Row>],
) -> Result<(SortOrder<Row>, bool), ApiError> {
    let key = sort.strip_prefix('-').unwrap_or(sort);
    let order = orders.iter().find(|(name, ..)| *name == key || key.is_empty());
    let unknown = || {
        let keys = orders.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
        ApiError::bad_request(format!("unknown sort key {key:?}; expected one of {keys}"))
    };
    Ok((*order.ok_or_else(unknown)?, sort.starts_with('-')))
}
