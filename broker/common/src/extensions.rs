//! A set of values with one slot per type, so that a lower layer can hold state for higher layers.

use std::any::Any;
use std::sync::OnceLock;

/// A list of values of different types. Lookups take no lock and are linear, so it suits only a few types.
#[derive(Debug, Default)]
pub struct Extensions(OnceLock<Box<(Box<dyn Any + Send + Sync>, Extensions)>>);

impl Extensions {
    /// Returns the value of type `T`, which is created on first use.
    pub fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        let (value, rest) =
            &**self.0.get_or_init(|| Box::new((Box::<T>::default(), Self::default())));
        value.downcast_ref().unwrap_or_else(|| rest.get())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, AtomicU16, Ordering::Relaxed};

    use super::*;

    #[test]
    fn keeps_one_value_per_type() {
        let extensions = Extensions::default();
        extensions.get::<AtomicU8>().store(1, Relaxed);
        extensions.get::<AtomicU16>().store(2, Relaxed);
        assert_eq!(extensions.get::<AtomicU8>().load(Relaxed), 1);
        assert_eq!(extensions.get::<AtomicU16>().load(Relaxed), 2);
    }
}
