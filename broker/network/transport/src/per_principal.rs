//! Finds the part of a budget that belongs to a connection's principal.

use std::net::IpAddr;

use broker_security::context::ConnectionInfo;
use node_common::per_owner::PerOwner;
use node_common::principal::Principal;

/// A principal, with the client's address if the principal is anonymous.
pub(super) type Owner = (Principal, Option<IpAddr>);

/// One `T` per principal, or per IP address for anonymous clients.
pub(super) type PerPrincipal<T> = PerOwner<Owner, T>;

/// Returns the owner of the connection's current requests.
pub(super) fn owner(connection: &ConnectionInfo) -> Owner {
    let principal = connection.principal();
    let address = (*principal == Principal::anonymous()).then(|| connection.peer.ip());
    (principal.clone(), address)
}
