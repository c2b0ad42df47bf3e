//! Generates SCRAM salts and nonces in the same format as Kafka's tools.

use aws_lc_rs::rand;

/// Masks a 17-byte number to 130 bits, which is 25 or 26 digits in base 36.
const BITS_IN_FIRST_BYTE: u8 = 0b11;

/// Returns a random string for a nonce or for the salt of a new password.
pub fn random() -> String {
    let mut bytes = [0; 17];
    // This fails only if the OS has no randomness, in which case TLS and ID generation fail too.
    assert!(rand::fill(&mut bytes).is_ok(), "the OS random number generator failed");
    text(bytes)
}

/// Derives a string in the same format from a digest, deterministically.
pub fn from_digest(digest: &[u8]) -> String {
    text(digest.first_chunk().copied().unwrap_or_default())
}

fn text(mut number: [u8; 17]) -> String {
    number[0] &= BITS_IN_FIRST_BYTE;
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let value = rest * 256 + u32::from(*byte);
            *byte = (value / 36) as u8;
            rest = value % 36;
        }
        digits.extend(char::from_digit(rest, 36));
    }
    digits.iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_base_36() {
        let mut number = [0; 17];
        number[16] = 35;
        number[15] = 1;
        assert_eq!(text(number), "83");
        assert_eq!(text([255; 17]).len(), 26);
        assert_ne!(random(), random());
    }
}
