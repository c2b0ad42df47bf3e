//! Seed handling and random numbers for the deterministic simulations of this crate.

/// The factor by which `BARNABAS_LONG` multiplies the number of seeds.
const LONG: u64 = 200;

/// A seeded SplitMix64 generator.
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ z >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ z >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((z ^ z >> 31) % bound.max(1) as u64) as usize
    }
}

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
