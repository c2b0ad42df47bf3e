//! A JSON number that keeps its text, and is compared and divided without rounding.

use std::borrow::Cow;
use std::cmp::Ordering;

use bigdecimal::num_bigint::BigUint;

use super::order_by;
use crate::NUMBER_BYTES_MAX;

/// The absolute value is `0.DIGITS` times 10^`magnitude`.
#[derive(Clone, Debug)]
pub(crate) struct Number<'a> {
    text: Cow<'a, str>,
    magnitude: i32,
    /// The range of `text` from the first to the last digit that is not zero. It may contain the decimal point.
    start: u16,
    end: u16,
}

impl<'a> Number<'a> {
    /// Takes a number in JSON syntax. Returns `None` if it is too long, or if its exponent exceeds 32 bits.
    pub(crate) fn new(text: Cow<'a, str>) -> Option<Self> {
        if text.len() > NUMBER_BYTES_MAX {
            return None;
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((&text, "0"));
        let start = mantissa.len() - mantissa.trim_start_matches(['-', '0', '.']).len();
        let end = start + mantissa[start..].trim_end_matches(['0', '.']).len();
        let point = mantissa.find('.').unwrap_or(mantissa.len());
        let shift = point as i32 - start as i32 + i32::from(start > point);
        let magnitude = if start == end { 0 } else { shift.checked_add(exponent.parse().ok()?)? };
        Some(Self { text, magnitude, start: start as u16, end: end as u16 })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the steps that reading the digits takes.
    pub(crate) fn weight(&self) -> usize {
        self.text.len() / 8
    }

    /// Returns the nearest float, which is infinite if the number is too large.
    pub(crate) fn float(&self) -> f64 {
        // Rust's syntax for floats includes that of JSON.
        self.text.parse().unwrap_or(f64::NAN)
    }

    /// Returns whether the value is an integer in any notation, such as `1.0`.
    pub(crate) fn is_integer(&self) -> bool {
        self.exponent() >= 0
    }

    /// Returns false if `divisor` is zero.
    pub(crate) fn is_multiple_of(&self, divisor: &Self) -> bool {
        if self.sign() == 0 || divisor.sign() == 0 {
            return divisor.sign() != 0;
        }
        // The digits do not end with a zero, so no power of ten divides them.
        let Ok(shift) = u64::try_from(self.exponent() - divisor.exponent()) else { return false };
        let [digits, unit] = [self, divisor].map(|number| {
            number.digits().fold(BigUint::ZERO, |sum, digit| sum * 10_u8 + (digit - b'0'))
        });
        // The divisor has fewer factors of 2 or 5 than bits, so further powers of ten change nothing.
        digits * BigUint::from(10_u8).pow(shift.min(unit.bits()) as u32) % unit == BigUint::ZERO
    }

    /// Returns the number in a notation that all equal numbers share.
    pub(crate) fn unified(&self) -> Number<'static> {
        let prefix = if self.sign() < 0 { "-0." } else { "0." };
        let digits: String = self.digits().map(char::from).collect();
        Number {
            text: format!("{prefix}{digits}0e{}", self.magnitude).into(),
            magnitude: self.magnitude,
            start: prefix.len() as u16,
            end: (prefix.len() + digits.len()) as u16,
        }
    }

    pub(crate) fn to_static(&self) -> Number<'static> {
        let Self { magnitude, start, end, .. } = *self;
        Number { text: self.text.to_string().into(), magnitude, start, end }
    }

    /// Returns the significant digits in ASCII. Zero has none.
    fn digits(&self) -> impl Iterator<Item = u8> {
        self.text[self.start.into()..self.end.into()].bytes().filter(|byte| *byte != b'.')
    }

    /// Returns the power of ten of the last significant digit.
    fn exponent(&self) -> i64 {
        i64::from(self.magnitude) - self.digits().count() as i64
    }

    fn sign(&self) -> i8 {
        i8::from(self.start < self.end) * if self.text.starts_with('-') { -1 } else { 1 }
    }
}

impl Ord for Number<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let order = self.magnitude.cmp(&other.magnitude);
        let order = order.then_with(|| self.digits().cmp(other.digits()));
        self.sign().cmp(&other.sign()).then(if self.sign() < 0 { order.reverse() } else { order })
    }
}

order_by!(Number<'_>);
