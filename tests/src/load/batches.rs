//! The record batches that the loads send.

use bytes::Bytes;
use protocol_codec::records::{BatchBuilder, Compression};
use seeded_rng::SeededRng;

use crate::schedule::now_ms;

/// Returns an uncompressed batch of `records` records without keys, whose values have `record_size` bytes.
#[must_use]
pub fn plain(records: usize, record_size: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    let now = now_ms();
    let value = vec![b'v'; record_size];
    for _ in 0..records {
        builder.append(now, None, Some(&value), &[]).expect("a small batch");
    }
    builder.build().expect("a small batch")
}

/// Returns a compressed batch of keyed JSON events of about 250 bytes each, and its size without compression, which is
/// at least `min_bytes`. The events have fixed field names and random IDs, like typical application data.
#[must_use]
pub fn json_events(compression: Compression, min_bytes: usize) -> (Bytes, usize) {
    const EVENTS: [&str; 4] = ["page_view", "add_to_cart", "search", "checkout"];
    const COUNTRIES: [&str; 6] = ["DE", "US", "BR", "IN", "JP", "FR"];
    const AGENTS: [&str; 3] =
        ["Mozilla/5.0 (X11; Linux x86_64)", "Mozilla/5.0 (iPhone)", "okhttp/4"];
    let mut builder = BatchBuilder::new().compression(compression, None);
    let mut rng = SeededRng::new(1);
    let now = now_ms();
    while builder.uncompressed_size() < min_bytes {
        let user = format!("user-{}", rng.below(1_000_000));
        let value = format!(
            concat!(
                r#"{{"id":"{:08x}-{:08x}","time":{},"user":"{}","event":"{}","country":"{}","#,
                r#""url":"https://shop.example.com/products/{}","user_agent":"{}","#,
                r#""price_cents":{},"quantity":{},"currency":"EUR"}}"#
            ),
            rng.below(1 << 31),
            rng.below(1 << 31),
            now + i64::from(builder.records_count()),
            user,
            EVENTS[rng.index(EVENTS.len())],
            COUNTRIES[rng.index(COUNTRIES.len())],
            rng.below(50_000),
            AGENTS[rng.index(AGENTS.len())],
            rng.below(20_000),
            rng.below(5) + 1,
        );
        let key = user.as_bytes();
        let value = value.as_bytes();
        builder.append(now, Some(key), Some(value), &[]).expect("a small batch");
    }
    let uncompressed = builder.uncompressed_size();
    (builder.build().expect("a small batch"), uncompressed)
}
