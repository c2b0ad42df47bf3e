//! Generates the message types of the `raft` crate with a parser written in Rust.
//!
//! This crate replaces `protobuf-build` from crates.io through `[patch.crates-io]`. The original runs `protoc`, bundles
//! none for Apple Silicon, and rejects every installed version except 3.x. Only the methods that the build script of
//! `raft-proto` calls are provided. Remove this crate when `raft` builds without `protoc`.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use protobuf_codegen_pure::{Codegen, Customize};

/// Compiles a directory of `.proto` files from a build script.
#[derive(Debug, Default)]
pub struct Builder {
    directory: PathBuf,
    includes: Vec<String>,
}

impl Builder {
    /// Creates a builder without input files.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the directory whose files are compiled. It must be one of the [`Self::includes`].
    pub fn search_dir_for_protos(&mut self, directory: &str) -> &mut Self {
        self.directory = directory.into();
        self
    }

    /// Sets the directories in which imports are resolved.
    pub fn includes(&mut self, directories: &[String]) -> &mut Self {
        self.includes = directories.to_vec();
        self
    }

    /// Does nothing, because the parser embeds `rustproto.proto` and Google's well-known types.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes a module for each input file, and a `mod.rs` that declares them, to `$OUT_DIR/protos`.
    ///
    /// # Panics
    /// `OUT_DIR` is not set, or a file cannot be read, parsed or written.
    pub fn generate(&self) {
        if let Err(error) = self.write_modules() {
            panic!("cannot compile the .proto files in {}: {error}", self.directory.display());
        }
    }

    fn write_modules(&self) -> Result<(), Box<dyn Error>> {
        let output =
            PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?).join("protos");
        fs::create_dir_all(&output)?;
        let mut codegen = Codegen::new();
        for entry in fs::read_dir(&self.directory)? {
            codegen.input(entry?.path());
        }
        // The lite runtime omits reflection, which raft does not use and which would link most of `protobuf`.
        let options =
            Customize { gen_mod_rs: Some(true), lite_runtime: Some(true), ..Customize::default() };
        Ok(codegen.includes(&self.includes).out_dir(output).customize(options).run()?)
    }
}
