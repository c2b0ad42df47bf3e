//! Enables the linker options that shrink a release build, where the host supports them.

#![allow(clippy::print_stdout, reason = "Cargo reads the output")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const OPTIONS: [&str; 2] = [
    // Compresses the relocations, which the loader reads into memory. It needs glibc 2.36.
    "-Wl,-z,pack-relative-relocs",
    // Merges identical functions, such as the instances of a generic function for types of equal size. It needs LLD.
    "-Wl,--icf=all",
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    // The release artifacts have their own linker and run on older systems, so a probe would prove nothing.
    let is_for_host =
        env::var("HOST") == env::var("TARGET") && env::var_os("RUSTC_LINKER").is_none();
    if !cfg!(target_os = "linux") || !is_for_host || env::var("PROFILE").as_deref() != Ok("release")
    {
        return Ok(());
    }
    let source = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("probe.rs");
    fs::write(&source, "fn main() {}")?;
    for option in OPTIONS.into_iter().filter(|option| is_supported(option, &source)) {
        println!("cargo::rustc-link-arg-bins={option}");
    }
    Ok(())
}

/// Returns whether the program in `source` links with `option` and then runs.
fn is_supported(option: &str, source: &Path) -> bool {
    let program = source.with_extension("");
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_default());
    rustc.args(flags.split_terminator('\x1f')).arg(format!("-Clink-arg={option}"));
    succeeds(rustc.arg(source).arg("-o").arg(&program)) && succeeds(&mut Command::new(&program))
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}
