//! Searches topic and group names by substring, for the console's quick navigation.

use axum::Json;
use axum::extract::Query;
use broker_admin::{groups, topics};
use node_common::sort::OrderBy as _;
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::coordinators::RESPONSE_TIMEOUT;
use crate::user::ConsoleUser;

/// The maximum number of topics, and of groups, in a response.
const RESULTS_MAX: usize = 8;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct SearchQuery {
    text: String,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct SearchResults {
    topics: Vec<String>,
    groups: Vec<String>,
}

pub(super) async fn find(
    user: ConsoleUser,
    Query(query): Query<SearchQuery>,
) -> Result<Json<SearchResults>, ApiError> {
    let text = query.text.to_lowercase();
    let cluster = &user.cluster;
    let groups = groups::list_available(cluster, RESPONSE_TIMEOUT);
    // The search must work during an outage. The groups view explains which groups are missing.
    let (topics, (groups, _)) = tokio::try_join!(topics::list(cluster), groups)?;
    let topics = topics.into_iter().filter(|entry| !entry.is_internal).map(|entry| entry.name);
    let groups = groups.into_iter().map(|entry| entry.group);
    Ok(Json(SearchResults {
        topics: best_matches(topics, &text),
        groups: best_matches(groups, &text),
    }))
}

/// Returns the names that contain `text`, with prefix matches first.
fn best_matches(names: impl Iterator<Item = String>, text: &str) -> Vec<String> {
    let rank = |name: String| Some((name.to_lowercase().find(text)? > 0, name));
    let mut ranked: Vec<(bool, String)> = names.filter_map(rank).collect();
    ranked.order_by(Ord::cmp);
    ranked.into_iter().take(RESULTS_MAX).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_matches_come_first() {
        let names = ["reorders", "Orders", "letters"].map(str::to_owned);
        assert_eq!(best_matches(names.into_iter(), "ord"), ["Orders", "reorders"]);
    }
}
