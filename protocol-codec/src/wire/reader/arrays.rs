//! Reads arrays, and charges their element counts and memory to the message's budgets.

use super::{MAX_PREALLOCATED, Reader};
use crate::wire::DecodeError;
use crate::{StrBytes, Uuid};

/// Defines the methods that read non-null and nullable arrays of a primitive type.
macro_rules! arrays {
    ($($name:ident, $nullable:ident: $type:ty = $element:expr;)*) => {$(
        /// Reads a non-null array.
        ///
        /// # Errors
        /// See [`Reader::array`].
        #[inline(never)]
        pub fn $name(&mut self, flexible: bool) -> Result<Vec<$type>, DecodeError> {
            self.$nullable(flexible)?.ok_or(DecodeError::UnexpectedNull)
        }

        /// Reads a nullable array.
        ///
        /// # Errors
        /// See [`Reader::array`].
        #[inline(never)]
        pub fn $nullable(&mut self, flexible: bool) -> Result<Option<Vec<$type>>, DecodeError> {
            self.elements(flexible, |r, value| $element(r, flexible).map(|read| *value = read))
        }
    )*};
}

impl Reader {
    arrays! {
        i8_array, nullable_i8_array: i8 = |r: &mut Self, _| r.i8();
        i16_array, nullable_i16_array: i16 = |r: &mut Self, _| r.i16();
        i32_array, nullable_i32_array: i32 = |r: &mut Self, _| r.i32();
        i64_array, nullable_i64_array: i64 = |r: &mut Self, _| r.i64();
        uuid_array, nullable_uuid_array: Uuid = |r: &mut Self, _| r.uuid();
        string_array, nullable_string_array: StrBytes = Self::string;
    }

    /// Reads a non-null array of structs. `element` fills in a struct that has its default values.
    ///
    /// # Errors
    /// The array is null, its count or an element is invalid, or a budget is exceeded.
    pub fn array<T: Default>(
        &mut self,
        flexible: bool,
        version: i16,
        element: fn(&mut T, &mut Self, i16) -> Result<(), DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(flexible, version, element)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads a nullable array of structs. `element` fills in a struct that has its default values.
    ///
    /// # Errors
    /// The count or an element is invalid, or a budget is exceeded.
    pub fn nullable_array<T: Default>(
        &mut self,
        flexible: bool,
        version: i16,
        element: fn(&mut T, &mut Self, i16) -> Result<(), DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.elements(flexible, |r, value| element(value, r, version))
    }

    fn elements<T: Default>(
        &mut self,
        flexible: bool,
        mut element: impl FnMut(&mut Self, &mut T) -> Result<(), DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.count(flexible)? else { return Ok(None) };
        let mut elements = Vec::new();
        for _ in 0..count {
            if elements.len() == elements.capacity() {
                elements.reserve_exact(self.charge_growth(
                    elements.len(),
                    count,
                    size_of::<T>(),
                )?);
            }
            element(self, elements.push_mut(T::default()))?;
        }
        Ok(Some(elements))
    }

    /// Reads an array's count and charges it to the element budget. Every element takes at least one byte.
    #[inline(never)]
    fn count(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        let Some(count) = self.length(flexible)? else { return Ok(None) };
        let remaining = self.remaining();
        if count > remaining {
            return Err(DecodeError::Truncated { wanted: count, remaining });
        }
        if self.elements_read + count > self.element_limit {
            return Err(DecodeError::TooManyElements);
        }
        self.elements_read += count;
        Ok(Some(count))
    }

    /// Returns the number of elements by which a full array of `held` elements grows, and charges their memory.
    #[inline(never)]
    fn charge_growth(
        &mut self,
        held: usize,
        count: usize,
        element_bytes: usize,
    ) -> Result<usize, DecodeError> {
        let wanted = if held == 0 { MAX_PREALLOCATED } else { held.saturating_mul(2) }.min(count);
        let more = wanted.saturating_sub(held);
        self.charge(more.saturating_mul(element_bytes))?;
        Ok(more)
    }
}
