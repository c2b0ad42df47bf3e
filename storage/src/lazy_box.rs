//! A box that is allocated at the first mutable access, for state that many logs never use.

use std::ops::{Deref, DerefMut};

/// A type with one shared instance of its default value. Implement it with `shared_default!`.
pub(crate) trait SharedDefault: Default + 'static {
    fn shared_default() -> &'static Self;
}

/// Implements [`SharedDefault`]. It is a macro because a `static` cannot be generic.
macro_rules! shared_default {
    ($type:ty) => {
        impl $crate::lazy_box::SharedDefault for $type {
            fn shared_default() -> &'static Self {
                static DEFAULT: std::sync::LazyLock<$type> =
                    std::sync::LazyLock::new(Default::default);
                &DEFAULT
            }
        }
    };
}
pub(crate) use shared_default;

/// A value that takes only one pointer until it is modified.
#[derive(Debug, Default)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> LazyBox<T> {
    /// Returns the value unless it is still the default, for changes that have no effect on the default.
    pub(crate) fn allocated_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }
}

impl<T> From<T> for LazyBox<T> {
    fn from(value: T) -> Self {
        Self(Some(Box::new(value)))
    }
}

impl<T: SharedDefault> Deref for LazyBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        match &self.0 {
            Some(value) => value,
            None => T::shared_default(),
        }
    }
}

impl<T: SharedDefault> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    shared_default!(Vec<u8>);

    #[test]
    fn allocates_at_the_first_change() {
        let mut value = LazyBox::<Vec<u8>>::default();
        assert!(value.is_empty() && value.allocated_mut().is_none());
        value.push(7);
        assert_eq!(value.first(), Some(&7));
        assert!(value.allocated_mut().is_some());
    }
}
