//! `add-hooks DIRECTORY` copies the sources from the current directory to DIRECTORY, with the simulation's hooks.
//!
//! Files that already have the right content are not written, so that Cargo rebuilds only what has changed.
#![allow(clippy::print_stderr, reason = "this is a command-line program")]

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs, io};

use simulation_hooks::patch::Patch;

/// The files and directories that Cargo needs.
const SOURCES: [&str; 8] = [
    "Cargo.lock",
    "Cargo.toml",
    "rust-toolchain.toml",
    "broker",
    "controller",
    "protocol-codec",
    "storage",
    "tests",
];

/// The names of directories with downloaded or generated files.
const GENERATED: [&str; 4] = ["target", "node_modules", "corpus", ".venv"];

/// The file that declares the lists of names.
const LIBRARY: &str = "tests/simulation/hooks/src/lib.rs";

/// The content of files, by their path relative to the root of the repository.
type Files = BTreeMap<PathBuf, Vec<u8>>;

fn main() -> ExitCode {
    let Some(directory) = env::args_os().nth(1) else {
        eprintln!("Usage: add-hooks DIRECTORY");
        return ExitCode::FAILURE;
    };
    match patched_sources().and_then(|files| Ok(write(Path::new(&directory), &files)?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn patched_sources() -> Result<Files, Box<dyn Error>> {
    let root = Path::new(".");
    let patch = Patch::read(root)?;
    let mut files = read(root)?;
    for (path, text) in patch.apply(root)? {
        files.insert(path.into(), text.into_bytes());
        let mut manifests = Path::new(path).ancestors().map(|parent| parent.join("Cargo.toml"));
        let manifest = manifests.find(|manifest| files.contains_key(manifest));
        let manifest = manifest.ok_or_else(|| format!("{path} is not in a crate"))?;
        let table = "\n[dependencies]\n";
        let with_hooks = format!("{table}simulation-hooks.workspace = true\n");
        let text = fs::read_to_string(&manifest)?.replace(table, &with_hooks);
        files.insert(manifest, text.into_bytes());
    }
    let mut library = fs::read_to_string(LIBRARY)?;
    for (constant, names) in [("DEFECTS", patch.defects()), ("RARE_BRANCHES", patch.branches())] {
        let start = format!("const {constant}: &[&str] = &");
        library = library.replace(&format!("{start}[]"), &format!("{start}{names:?}"));
    }
    files.insert(LIBRARY.into(), library.into_bytes());
    Ok(files)
}

/// Returns the [`SOURCES`] that exist below `root`.
fn read(root: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    let mut pending = Vec::from(SOURCES.map(PathBuf::from));
    while let Some(path) = pending.pop() {
        let full_path = root.join(&path);
        if full_path.is_file() {
            files.insert(path, fs::read(full_path)?);
        } else if full_path.is_dir() && !GENERATED.iter().any(|name| path.ends_with(name)) {
            for entry in fs::read_dir(full_path)? {
                pending.push(path.join(entry?.file_name()));
            }
        }
    }
    Ok(files)
}

/// Makes the sources below `root` equal to `files`.
fn write(root: &Path, files: &Files) -> io::Result<()> {
    let existing = read(root)?;
    for path in existing.keys().filter(|path| !files.contains_key(*path)) {
        fs::remove_file(root.join(path))?;
        // Cargo would look for a crate in the empty folder of one that has moved.
        for folder in path.ancestors().skip(1) {
            if fs::remove_dir(root.join(folder)).is_err() {
                break;
            }
        }
    }
    for (path, content) in files {
        if existing.get(path) != Some(content) {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap_or(root))?;
            fs::write(path, content)?;
        }
    }
    Ok(())
}
