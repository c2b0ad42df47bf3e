//! DescribeUserScramCredentials, which reveals only mechanisms and iteration counts.

use protocol_codec::messages::describe_user_scram_credentials::{Request, Response, UserName};

use super::alter_user_scram_credentials::{alter, set};
use crate::differential::{Session, compare_responses};

/// Describes `users` and records the response, sorted because Kafka's order is unspecified.
pub(crate) fn describe(session: &mut Session, users: &[&str]) {
    let named = users.iter().map(|name| UserName { name: (*name).into() }).collect();
    let mut response = session.client.call(0, &Request { users: Some(named) });
    sort(&mut response);
    session.note("described", &response);
}

fn sort(response: &mut Response) {
    response.results.sort_by(|a, b| a.user.cmp(&b.user));
    for result in &mut response.results {
        result.credential_infos.sort_by_key(|info| info.mechanism);
    }
}

#[test]
fn describes_named_or_all_users() {
    compare_responses(|session| {
        alter(session, vec![], vec![set("described-a", 2, 4096), set("described-b", 1, 5000)]);
        alter(session, vec![], vec![set("described-a", 1, 8192)]);
        session.wait_for_metadata();
        describe(session, &["described-b", "described-a", "described-none"]);
        describe(session, &["described-a", "described-b", "described-a", ""]);
        for users in [None, Some(Vec::new())] {
            let mut response = session.client.call(0, &Request { users });
            response.results.retain(|result| result.user.starts_with("described-"));
            sort(&mut response);
            session.note("all", &response);
        }
    });
}
