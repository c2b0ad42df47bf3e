//! Tests of the eviction policy and the accounting of [`FairCache`].

use super::*;

type Cache = FairCache<u32, ()>;

const LIMITS: CacheLimits = CacheLimits {
    name: "test",
    entries: 100,
    bytes: 1_000_000,
    idle_ms: 100_000,
    replaces_own: false,
    fix: "",
};

fn insert(cache: &mut Cache, user: &str, key: u32, bytes: usize, now_ms: i64) -> Admission<u32> {
    cache.insert(&Principal::user(user), (key, ()), bytes - Cache::ENTRY_BYTES, now_ms)
}

fn granted(evicted: &[u32]) -> Admission<u32> {
    Admission { is_granted: true, evicted: evicted.to_vec() }
}

fn rejected() -> Admission<u32> {
    Admission { is_granted: false, evicted: Vec::new() }
}

#[test]
fn principals_converge_to_equal_shares_of_either_limit() {
    for (bytes, capacity) in [(1_000, 100), (100_000, 10)] {
        let mut cache = Cache::new(LIMITS);
        let mut keys = 0..;
        let mut fill = |user| {
            keys.by_ref()
                .take_while(|key| insert(&mut cache, user, *key, bytes, 0).is_granted)
                .count()
        };
        assert_eq!([fill("a"), fill("b"), fill("a")], [capacity, capacity / 2, 0]);
        assert_eq!(fill("c"), capacity / 3);
        assert_eq!(cache.len(), capacity);
    }
}

#[test]
fn the_least_recently_used_entry_of_the_largest_owner_is_evicted() {
    let mut cache = Cache::new(CacheLimits { entries: 4, ..LIMITS });
    for (key, user) in (0..).zip(["b", "a", "a", "a"]) {
        assert_eq!(insert(&mut cache, user, key, 1_000, key.into()), granted(&[]));
    }
    assert!(cache.get_mut(&Principal::user("a"), &1, 5_000).is_some());
    assert_eq!(insert(&mut cache, "c", 4, 1_000, 6_000), granted(&[2]));
    assert_eq!(insert(&mut cache, "c", 5, 1_000, 6_000), rejected());
    assert_eq!(insert(&mut cache, "c", 5, 1_000, 100_001), granted(&[0]), "entry 0 is idle");
}

#[test]
fn a_large_request_evicts_nothing_from_smaller_owners() {
    let mut cache = Cache::new(LIMITS);
    assert_eq!(insert(&mut cache, "a", 0, 400_000, 0), granted(&[]));
    assert_eq!(insert(&mut cache, "b", 1, 700_000, 0), rejected());
    assert_eq!(insert(&mut cache, "b", 1, 1_000, 0), granted(&[]));
    let a = Principal::user("a");
    let b = Principal::user("b");
    assert_eq!(cache.resize(&b, &1, 700_000, 0), rejected());
    assert_eq!(cache.bytes.total(), 401_000);
    assert_eq!(cache.resize(&b, &1, 590_000, 0), granted(&[]));
    assert_eq!(cache.resize(&a, &0, 450_000, 0), granted(&[1]));
    assert_eq!(cache.remove_if(|()| true), [0]);
    assert_eq!((cache.bytes.total(), cache.counts.total(), cache.lru.len()), (0, 0, 0));
}

#[test]
fn a_new_entry_can_replace_the_oldest_entry_of_its_owner() {
    let mut cache = Cache::new(CacheLimits { entries: 3, replaces_own: true, ..LIMITS });
    for (key, user) in (0..).zip(["b", "a", "a"]) {
        assert_eq!(insert(&mut cache, user, key, 1_000, key.into()), granted(&[]));
    }
    assert_eq!(insert(&mut cache, "a", 3, 1_000, 3), granted(&[1]));
    assert_eq!(insert(&mut cache, "a", 4, 2_000_000, 4), rejected(), "the entry can never fit");
}

#[test]
fn another_principal_cannot_use_replace_or_remove_an_entry() {
    let mut cache = Cache::new(LIMITS);
    let other = Principal::user("b");
    assert_eq!(insert(&mut cache, "a", 0, 1_000, 0), granted(&[]));
    assert_eq!(insert(&mut cache, "b", 0, 1_000, 0), rejected());
    assert_eq!(cache.resize(&other, &0, 0, 0), rejected());
    assert_eq!(cache.get_mut(&other, &0, 0), None);
    assert_eq!(cache.remove(&other, &0), None);
    assert_eq!(cache.remove(&Principal::user("a"), &0), Some(()));
}

#[test]
fn idle_entries_do_not_count_as_used() {
    let mut cache = Cache::new(LIMITS);
    assert_eq!(insert(&mut cache, "a", 1, 1_000, 0), granted(&[]));
    assert_eq!(insert(&mut cache, "a", 2, 3_000, 50_000), granted(&[]));
    let used = |now_ms| (cache.usage(now_ms).entries, cache.usage(now_ms).bytes);
    assert_eq!([used(100_000), used(100_001)], [(2, 4_000), (1, 3_000)]);
}
