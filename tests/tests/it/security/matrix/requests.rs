//! For each API requests that name something of their sender, in any version. They change little: most
//! only validate, or name a producer that is not known.

mod access;
mod cluster;
mod groups;
mod records;
mod shares;

use super::caller::{Caller, Own};

/// Asks those APIs that it knows, by their name and version, and says whether it knows this one.
type Ask = fn(&mut Caller<'_>, &str, i16, &Own) -> bool;

const ALL: [Ask; 18] = [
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

/// Asks an API in each way that needs other rights.
///
/// # Panics
/// For an API that has no requests here.
pub(super) fn ask(caller: &mut Caller<'_>, api: &str, version: i16, own: &Own) {
    assert!(
        ALL.iter().any(|ask| ask(caller, api, version, own)),
        "the matrix has no request for {api}"
    );
}
