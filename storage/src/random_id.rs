//! Random IDs for log directories, clusters and the names of deleted directories. This is the only randomness in the
//! crate.

use std::io;

use protocol_codec::Uuid;

/// Returns a random version 4 UUID. As in Kafka, its text never starts with a dash, which would look like a command
/// line option.
///
/// # Errors
/// Fails if the random number generator of the OS fails.
pub fn random_uuid() -> io::Result<Uuid> {
    loop {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)?;
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let id = Uuid::from_bytes(bytes);
        // One in 64 begins with a dash.
        if !id.to_string().starts_with('-') {
            return Ok(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn ids_are_unique_and_never_start_with_dash() {
        let ids: Vec<Uuid> = (0..500).map(|_| random_uuid().unwrap()).collect();
        assert_eq!(ids.iter().collect::<HashSet<_>>().len(), ids.len());
        assert!(ids.iter().all(|id| !id.to_string().starts_with('-')));
        assert!(ids.iter().all(|id| id.as_bytes()[6] >> 4 == 4));
    }
}
