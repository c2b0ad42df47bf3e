//! Search and pagination for the lists of groups, users, ACLs and quotas.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct PageQuery {
    /// Words that an item must all contain, in any case.
    search: String,
    /// The index of the page's first item among the matching ones.
    from: usize,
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
        mut items: Vec<T>,
        limit: usize,
        text: impl Fn(&T) -> String,
    ) -> (Vec<T>, Counts) {
        let total = items.len();
        let search = self.search.to_lowercase();
        items.retain(|item| {
            let text = text(item).to_lowercase();
            search.split_whitespace().all(|word| text.contains(word))
        });
        let counts = Counts { matching: items.len(), total };
        (items.into_iter().skip(self.from).take(limit).collect(), counts)
    }
}
