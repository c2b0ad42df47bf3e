//! Requests for every API and version that refer to the caller's resources. They change little: most only validate or
//! use an unknown producer.

mod access;
mod cluster;
mod groups;
mod records;
mod shares;

use super::caller::{Caller, OwnResources};

/// Sends the requests for an API and version. Returns `false` if it does not cover that API.
type SendRequests = fn(&mut Caller<'_>, &str, i16, &OwnResources) -> bool;

const ALL: [SendRequests; 18] = [
    records::produce,
    records::records,
    records::metadata,
    records::topics,
    groups::groups,
    groups::assigned,
    groups::offsets,
    groups::transactions,
    groups::ends,
    cluster::cluster,
    cluster::replicas,
    cluster::configs,
    access::acls,
    access::users,
    access::quotas,
    shares::members,
    shares::offsets,
    shares::states,
];

/// Sends one request for each variant of an API that needs different permissions.
///
/// # Panics
/// If the API has no requests here.
pub(super) fn send(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) {
    assert!(
        ALL.iter().any(|send_requests| send_requests(caller, api, version, own)),
        "the matrix has no request for {api}"
    );
}
