//! AlterUserScramCredentials: validation errors, and the resulting credentials in DescribeUserScramCredentials.

use protocol_codec::messages::alter_user_scram_credentials::{
    Request, ScramCredentialDeletion, ScramCredentialUpsertion,
};

use super::describe_user_scram_credentials::describe;
use crate::differential::{Session, compare_responses};

pub(crate) fn set(name: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: name.into(),
        mechanism,
        iterations,
        salt: b"salt"[..].into(),
        salted_password: vec![7; 32].into(),
    }
}

fn delete(name: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion { name: name.into(), mechanism }
}

/// Alters credentials and records the response, sorted because Kafka's order is unspecified.
pub(crate) fn alter(
    session: &mut Session,
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) {
    let mut response = session.client.call(0, &Request { deletions, upsertions });
    response.results.sort_by(|a, b| a.user.cmp(&b.user));
    session.note("altered", &response);
}

#[test]
fn validates_each_user_separately() {
    compare_responses(|session| {
        alter(session, vec![], vec![]);
        alter(session, vec![], vec![set("scram-a", 1, 4096), set("scram-b", 2, 16384)]);
        session.wait_for_metadata();
        describe(session, &["scram-a", "scram-b"]);
        let wrong = vec![
            set("scram-c", 1, 4095),
            set("scram-d", 2, 16385),
            set("scram-e", 3, 4096),
            set("scram-f", 0, 4096),
            set("", 1, 4096),
            set("scram-g", 1, -1),
            set("scram-h", 2, 8192),
        ];
        alter(session, vec![delete("scram-a", 2), delete("scram-none", 1)], wrong);
        let twice = vec![set("scram-a", 1, 4096), set("scram-a", 2, 4096), set("scram-b", 2, 8192)];
        alter(session, vec![delete("scram-h", 2), delete("scram-h", 2)], twice);
        alter(session, vec![delete("scram-a", 1)], vec![set("scram-a", 2, 4096)]);
        session.wait_for_metadata();
        describe(session, &["scram-a", "scram-b", "scram-h"]);
        alter(session, vec![delete("scram-a", 1), delete("scram-b", 2), delete("", 1)], vec![]);
        session.wait_for_metadata();
        describe(session, &["scram-a", "scram-b"]);
    });
}
