//! Simulates a cluster of whole nodes under faults. docs/internals/simulation.md describes the commands and the checks.
//!
//! | Module | Contents |
//! |---|---|
//! | `kernel` | Deterministic threads, clocks, random numbers and TCP. |
//! | `machine` | The disks of a node, and its access to the object store. |
//! | `run` | One seed: its plan, faults, operator, workloads and checks. |
//! | `search` | The command line, which runs each seed in a new process. |
#![allow(clippy::expect_used, clippy::print_stdout, reason = "this is a test program")]

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod kernel;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod machine;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod run;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod search;

fn main() -> Result<(), String> {
    cfg_select! {
        all(target_os = "linux", target_env = "gnu") => { search::main() }
        _ => { Err("the simulation needs Linux with glibc; run it in a container".to_owned()) }
    }
}
