//! Crash tests: every acknowledged record must exist exactly once after recovery.
//!
//! All of them use `tests::numbered`, which writes and verifies numbered records with an idempotent producer and
//! `acks=all`. Each test has a short form for `./test` and a long form (`BARNABAS_LONG=1`).

mod full_disk;
mod injected;
mod kill;
mod power_failure;
mod write_error;
