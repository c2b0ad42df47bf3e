//! The selection of seeds for randomized tests.

/// The factor by which `BARNABAS_LONG` multiplies the number of seeds.
const LONG: u64 = 200;

/// Runs `seeds` seeds and returns the first failure. `BARNABAS_SEED` sets the first seed.
pub fn first_failure(seeds: u64, run: impl Fn(u64) -> Result<(), String>) -> Option<String> {
    let chosen = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok());
    let first: u64 = chosen.unwrap_or(0);
    (first..first + seeds).find_map(|seed| {
        let failure = run(seed).err()?;
        Some(format!("BARNABAS_SEED={seed}: {failure}"))
    })
}

/// Returns `seeds`, multiplied by [`LONG`] if `BARNABAS_LONG` is set.
pub fn short_or_long(seeds: u64) -> u64 {
    if std::env::var("BARNABAS_LONG").is_ok() { LONG * seeds } else { seeds }
}
