//! Fuzzes JWTs and JSON Web Key Sets. The harness describes the input format.

#![no_main]

mod corpus;
#[path = "../../../broker/src/security/hostile/jwt.rs"]
mod harness;

// The harness is also a unit test of the broker, so it imports from the crate root.
use broker::{config, security};
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: corpus::add(&harness::seeds()), |input: &[u8]| {
    harness::run(input);
});
