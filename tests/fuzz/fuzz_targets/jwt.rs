//! Fuzzes JWTs and JSON Web Key Sets. The harness describes the input format.

#![no_main]

mod corpus;
#[path = "../../../broker/src/hostile/jwt.rs"]
mod harness;

use libfuzzer_sys::fuzz_target;

fuzz_target!(init: corpus::add(&harness::seeds()), |input: &[u8]| {
    harness::run(input);
});
