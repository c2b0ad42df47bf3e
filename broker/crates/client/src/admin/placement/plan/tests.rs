//! Tests the guarantees of reassignment plans on small clusters.

use proptest::prelude::*;

use super::*;

fn brokers(racks: &[Option<u8>]) -> Vec<BrokerInfo> {
    let broker = |(id, rack): (i32, &Option<u8>)| BrokerInfo {
        id,
        rack: rack.map(|rack| rack.to_string()),
        is_fenced: false,
    };
    (1..).zip(racks).map(broker).collect()
}

fn without_racks(count: usize) -> Vec<BrokerInfo> {
    brokers(&vec![None; count])
}

fn all(replicas: &Replicas) -> BTreeSet<TopicPartition> {
    replicas.keys().cloned().collect()
}

/// Assigns replicas round-robin like the controller, with a different first broker for each topic.
fn striped(topics: &[i32], over: i32, replicas: i32) -> Replicas {
    let mut placed = Replicas::new();
    for (begin, partitions) in (0..).zip(topics) {
        for partition in 0..*partitions {
            let broker = |replica| (begin + partition + replica) % over + 1;
            let topic = TopicPartition::new(format!("t{begin}"), partition);
            placed.insert(topic, (0..replicas).map(broker).collect());
        }
    }
    placed
}

/// Counts the replicas that the plan copies to a new broker.
fn copied(now: &Replicas, planned: &Replicas) -> usize {
    let new = planned.iter().map(|(partition, replicas)| {
        let old = &now[partition];
        replicas.iter().filter(|id| !old.contains(id)).count()
    });
    new.sum()
}

fn after(now: &Replicas, planned: Replicas) -> Replicas {
    let mut after = now.clone();
    after.extend(planned);
    after
}

/// Returns the lowest and highest count among these brokers.
fn range(replicas: &Replicas, ids: &[i32], counts: impl Fn(&[i32], i32) -> bool) -> (usize, usize) {
    let count = |id: &i32| replicas.values().filter(|ids| counts(ids, *id)).count();
    let counts: Vec<usize> = ids.iter().map(count).collect();
    (counts.iter().copied().min().unwrap_or(0), counts.iter().copied().max().unwrap_or(0))
}

fn holds(replicas: &[i32], id: i32) -> bool {
    replicas.contains(&id)
}

fn leads(replicas: &[i32], id: i32) -> bool {
    replicas.first() == Some(&id)
}

#[test]
fn new_broker_gets_its_share_with_minimal_copying() {
    let now = striped(&[12, 7, 1, 3, 30, 1, 1, 8], 3, 2);
    let goal = PlanGoal::Spread((1..=4).collect());
    let planned = plan(&without_racks(4), &now, &all(&now), &goal, None).unwrap();
    let share = now.len() * 2 / 4;
    assert!(copied(&now, &planned) <= share + 2, "{} for {share}", copied(&now, &planned));
    let after = after(&now, planned);
    let (least, most) = range(&after, &[1, 2, 3, 4], holds);
    assert!(most - least <= 1, "{least} to {most}");
    let (least, most) = range(&after, &[1, 2, 3, 4], leads);
    assert!(most - least <= 1, "leaders: {least} to {most}");
}

#[test]
fn offline_replicas_are_removed_first() {
    let partition = TopicPartition::new("letters", 0);
    let now = Replicas::from([(partition.clone(), vec![3, 1, 2])]);
    let goal = PlanGoal::Drain(BTreeSet::new());
    for (replicas, left) in [(2, 2), (1, 1)] {
        let planned = plan(&without_racks(2), &now, &all(&now), &goal, Some(replicas)).unwrap();
        assert!(!holds(&planned[&partition], 3) && planned[&partition].len() == left);
    }
}

#[test]
fn draining_moves_only_the_drained_brokers_replicas() {
    let now = striped(&[12, 7, 1], 4, 2);
    let goal = PlanGoal::Drain([4].into());
    let planned = plan(&without_racks(4), &now, &all(&now), &goal, None).unwrap();
    let on_it = now.values().filter(|ids| ids.contains(&4)).count();
    assert_eq!((planned.len(), copied(&now, &planned)), (on_it, on_it));
    assert!(planned.values().all(|ids| !ids.contains(&4)));
}

#[test]
fn changes_replication_factor() {
    let now = striped(&[6], 3, 1);
    let drain_none = PlanGoal::Drain(BTreeSet::new());
    let racks = [Some(1), Some(1), Some(2)];
    let planned = plan(&brokers(&racks), &now, &all(&now), &drain_none, Some(2)).unwrap();
    let more = after(&now, planned);
    assert!(more.values().all(|ids| ids.len() == 2 && ids.contains(&3)), "two racks: {more:?}");
    let planned = plan(&brokers(&racks), &more, &all(&now), &drain_none, Some(1)).unwrap();
    assert!(after(&more, planned).values().all(|ids| ids.len() == 1));
    let refused = plan(&brokers(&racks), &now, &all(&now), &drain_none, Some(4));
    let partition = TopicPartition::new("t0", 0);
    assert_eq!(refused, Err(PlanError::TooFewBrokers { partition, required: 4, available: 3 }));
    let unknown = plan(&brokers(&racks), &now, &all(&now), &PlanGoal::Spread([9].into()), None);
    assert_eq!(unknown, Err(PlanError::NoSuchBroker(9)));
}

#[test]
fn the_rack_of_a_fenced_replica_counts() {
    let mut brokers = brokers(&[Some(1), Some(2), Some(3), Some(2), Some(3)]);
    brokers[1].is_fenced = true;
    let partition = TopicPartition::new("letters", 0);
    let now = Replicas::from([(partition.clone(), vec![1, 2, 3])]);
    let planned = plan(&brokers, &now, &all(&now), &PlanGoal::Drain([3].into()), None).unwrap();
    assert_eq!(planned[&partition], [1, 2, 5]);
    assert_eq!(lost_racks(&brokers, &[1, 2, 3], &[1, 2, 5]), None);
    assert_eq!(lost_racks(&brokers, &[1, 2, 3], &[1, 2, 4]), Some((3, 2)));
    assert_eq!(lost_racks(&brokers, &[1, 2, 3], &[1, 2]), None);
}

/// Generates two topics whose partitions have up to three replicas on random brokers.
fn anywhere(brokers: i32) -> impl Strategy<Value = Replicas> {
    let ids: Vec<i32> = (1..=brokers).collect();
    let replicas = prop::sample::subsequence(ids, 1..=3).prop_shuffle();
    prop::collection::vec((0..2_u8, replicas), 1..30).prop_map(|placed| {
        let partition = |(number, (topic, replicas)): (i32, (u8, Vec<i32>))| {
            (TopicPartition::new(format!("t{topic}"), number), replicas)
        };
        (0..).zip(placed).map(partition).collect()
    })
}

proptest! {
    #[test]
    fn plans_are_valid_balanced_and_stable(
        now in anywhere(5),
        racks in prop::collection::vec(prop::option::of(0..3_u8), 5),
        wanted in prop::sample::subsequence(vec![1, 2, 3, 4, 5], 3..=5),
        has_racks: bool,
    ) {
        let brokers = if has_racks { brokers(&racks) } else { without_racks(5) };
        let goal = PlanGoal::Spread(wanted.iter().copied().collect());
        let planned = plan(&brokers, &now, &all(&now), &goal, None).unwrap();
        let after = after(&now, planned);
        let rack = |id: &i32| brokers[*id as usize - 1].rack.clone();
        let available = wanted.iter().map(rack).collect::<HashSet<_>>().len();
        for (partition, replicas) in &after {
            let ids: BTreeSet<i32> = replicas.iter().copied().collect();
            prop_assert_eq!(ids.len(), now[partition].len(), "replicas must be distinct and keep their count");
            prop_assert!(ids.iter().all(|id| wanted.contains(id)));
            let on = ids.iter().map(rack).collect::<HashSet<_>>().len();
            prop_assert_eq!(on, available.min(ids.len()), "replicas must span as many racks as possible");
        }
        if !has_racks {
            let (least, most) = range(&after, &wanted, holds);
            prop_assert!(most - least <= 1, "{} to {}", least, most);
        }
        prop_assert_eq!(plan(&brokers, &after, &all(&now), &goal, None).unwrap(), Replicas::new());
    }
}
