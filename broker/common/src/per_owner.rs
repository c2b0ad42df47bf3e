//! A map whose values exist only while they are in use, so that clients cannot make it grow.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// One shared `T` for each owner `K`.
#[derive(Debug)]
pub struct PerOwner<K, T>(Mutex<HashMap<K, Weak<T>>>);

impl<K, T> Default for PerOwner<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, T> PerOwner<K, T> {
    /// Returns the value of `owner`, and creates it if it is not in use.
    pub fn get(&self, owner: K, create: impl FnOnce() -> T) -> Arc<T> {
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
