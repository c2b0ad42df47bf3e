//! Finds the part of a memory budget that belongs to a connection's principal.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use broker_common::principal::Principal;
use broker_security::context::ConnectionInfo;
use parking_lot::Mutex;

/// A principal, with the client's address if the principal is anonymous.
type Owner = (Principal, Option<IpAddr>);

/// One `T` per principal, or per IP address for anonymous clients. A value exists only while it is in use.
#[derive(Debug)]
pub(super) struct PerPrincipal<T>(Mutex<HashMap<Owner, Weak<T>>>);

impl<T> PerPrincipal<T> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns the value for the connection's current principal, and creates it if it is not in use.
    pub(super) fn get(&self, connection: &ConnectionInfo, create: impl FnOnce() -> T) -> Arc<T> {
        let principal = connection.principal();
        let address = (*principal == Principal::anonymous()).then(|| connection.peer.ip());
        let owner = (principal.clone(), address);
        let mut values = self.0.lock();
        if let Some(value) = values.get(&owner).and_then(Weak::upgrade) {
            return value;
        }
        if values.len() == values.capacity() {
            values.retain(|_, value| value.strong_count() > 0);
        }
        let value = Arc::new(create());
        values.insert(owner, Arc::downgrade(&value));
        value
    }
}
