//! DescribeUserScramCredentials, which reveals only mechanisms and iteration counts.

use protocol_codec::messages::describe_user_scram_credentials::{Request, Response, UserName};

use super::alter_user_scram_credentials::{alter, set};
use crate::against::{Session, wire};

/// Describes `users` and records the response, sorted because Kafka's order is unspecified.
pub(crate) fn describe(session: &mut Session, users: &[&str]) {
    let named = users.iter().map(|name| UserName { name: (*name).into() }).collect();
    let mut answer = session.client.call(0, &Request { users: Some(named) });
    sort(&mut answer);
    session.note("described", &answer);
}

fn sort(answer: &mut Response) {
    answer.results.sort_by(|one, other| one.user.cmp(&other.user));
    for result in &mut answer.results {
        result.credential_infos.sort_by_key(|info| info.mechanism);
    }
}

#[test]
fn users_are_described_by_name_or_all_of_them() {
    wire(|session| {
        alter(session, vec![], vec![set("described-a", 2, 4096), set("described-b", 1, 5000)]);
        alter(session, vec![], vec![set("described-a", 1, 8192)]);
        session.settle();
        describe(session, &["described-b", "described-a", "described-none"]);
        describe(session, &["described-a", "described-b", "described-a", ""]);
        for users in [None, Some(Vec::new())] {
            let mut answer = session.client.call(0, &Request { users });
            answer.results.retain(|result| result.user.starts_with("described-"));
            sort(&mut answer);
            session.note("all", &answer);
        }
    });
}
