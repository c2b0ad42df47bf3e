//! Searches topic and group names by substring, for the console's quick navigation.

use axum::Json;
use axum::extract::Query;
use broker_client::admin::{groups, topics};
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::visitor::Visitor;

/// The maximum number of topics, and of groups, in a response.
const FOUND_MAX: usize = 8;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    text: String,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Found {
    topics: Vec<String>,
    groups: Vec<String>,
}

pub(super) async fn find(
    visitor: Visitor,
    Query(question): Query<Question>,
) -> Result<Json<Found>, ApiError> {
    let text = question.text.to_lowercase();
    let cluster = &visitor.cluster;
    let (topics, groups) = tokio::try_join!(topics::list(cluster), groups::list(cluster))?;
    let topics = topics.into_iter().filter(|one| !one.is_internal).map(|one| one.name);
    let groups = groups.into_iter().map(|one| one.group);
    Ok(Json(Found { topics: best(topics, &text), groups: best(groups, &text) }))
}

/// Returns the names that contain `text`, with prefix matches first.
fn best(names: impl Iterator<Item = String>, text: &str) -> Vec<String> {
    let place = |name: String| Some((name.to_lowercase().find(text)? > 0, name));
    let mut found: Vec<(bool, String)> = names.filter_map(place).collect();
    found.sort();
    found.into_iter().take(FOUND_MAX).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beginnings_come_first() {
        let names = ["reorders", "Orders", "letters"].map(str::to_owned);
        assert_eq!(best(names.into_iter(), "ord"), ["Orders", "reorders"]);
    }
}
