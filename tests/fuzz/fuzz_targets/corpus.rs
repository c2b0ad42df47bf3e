//! Adds a harness's seeds to the corpus directory before libFuzzer reads it.

use std::path::PathBuf;

/// Writes `seeds` to the first directory on the command line. Does nothing when a single input file is replayed.
pub fn add(seeds: &[Vec<u8>]) {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let Some(corpus) = arguments.find(|argument| argument.is_dir()) else { return };
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed)
            .expect("the corpus is writable");
    }
}
