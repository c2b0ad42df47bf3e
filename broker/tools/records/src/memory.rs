//! Turns a lack of memory for a large record into an error, where a library would abort the process.

use std::hint::black_box;

use protocol_codec::records::BuildError;

/// A process that cannot allocate this much fails anywhere, so smaller allocations are not worth a check.
const UNCHECKED_BYTES_MAX: usize = 4 << 20;

/// Checks that `bytes` can be allocated. Call it just before code that allocates them without handling a failure.
pub(crate) fn check_available(bytes: usize) -> Result<(), BuildError> {
    if bytes > UNCHECKED_BYTES_MAX {
        let mut trial = Vec::<u8>::new();
        trial.try_reserve_exact(bytes).map_err(|_| BuildError::OutOfMemory)?;
        // The compiler may remove an allocation that nothing uses.
        black_box(&trial);
    }
    Ok(())
}
