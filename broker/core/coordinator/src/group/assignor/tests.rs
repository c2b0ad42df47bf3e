//! Property tests of the assignors, with random groups that change between assignments.

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

use super::*;

const TOPICS: u8 = 5;

fn topic_id(number: u8) -> Uuid {
    Uuid::from_bytes([number; 16])
}

fn id(text: impl Into<String>) -> StrBytes {
    StrBytes::from(text.into())
}

fn racks() -> impl Strategy<Value = BTreeSet<StrBytes>> {
    btree_set((0..3u8).prop_map(|rack| id(format!("rack-{rack}"))), 1..3)
}

fn topic() -> impl Strategy<Value = TopicSpec> {
    let withheld = btree_set(0..12i32, 0..3);
    (0..12i32, any::<bool>(), withheld).prop_flat_map(|(partition_count, has_racks, withheld)| {
        let count = if has_racks { usize::try_from(partition_count).unwrap() } else { 0 };
        vec(racks(), count).prop_map(move |racks| TopicSpec {
            partition_count,
            racks,
            withheld: withheld.clone(),
        })
    })
}

fn subscription() -> impl Strategy<Value = Arc<BTreeSet<Uuid>>> {
    // The range includes one topic that does not exist.
    btree_set((0..=TOPICS).prop_map(topic_id), 0..=5).prop_map(Arc::new)
}

/// Generates members with either equal or independent subscriptions.
fn members() -> impl Strategy<Value = BTreeMap<StrBytes, MemberSpec>> {
    let member = (any::<Option<u8>>(), 0..4u8, subscription());
    let all = btree_map(0..12u8, member, 0..12);
    (all, prop::option::of(subscription())).prop_map(|(members, common)| {
        let member = |(number, (instance, rack, topics)): (u8, (Option<u8>, u8, _))| {
            let member = MemberSpec {
                instance_id: instance.map(|instance| id(format!("i{instance}-{number}"))),
                rack: (rack < 3).then(|| id(format!("rack-{rack}"))),
                topics: common.clone().unwrap_or(topics),
                assigned: Arc::default(),
            };
            (id(format!("m{number:02}")), member)
        };
        members.into_iter().map(member).collect()
    })
}

fn group() -> impl Strategy<Value = GroupSpec> {
    let topics = vec(topic(), usize::from(TOPICS));
    (members(), topics).prop_map(|(members, topics)| GroupSpec {
        members,
        topics: (0..).map(topic_id).zip(topics).collect(),
    })
}

/// Gives the group's members their partitions from a previous `assignment`.
fn with_assignment(mut group: GroupSpec, assignment: &Assignment) -> GroupSpec {
    for (member_id, member) in &mut group.members {
        member.assigned = assignment.get(member_id).cloned().unwrap_or_default();
    }
    group
}

fn pairs(partitions: &Partitions) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, held)| held.iter().map(|partition| (*topic, *partition)))
}

fn loads(assignment: &Assignment) -> Vec<usize> {
    assignment.values().map(|partitions| pairs(partitions).count()).collect()
}

fn spread(loads: impl IntoIterator<Item = usize>) -> usize {
    let loads: Vec<_> = loads.into_iter().collect();
    loads.iter().max().unwrap_or(&0) - loads.iter().min().unwrap_or(&0)
}

/// Counts the owners of each subscribed partition, and asserts that no other partition is assigned.
fn owner_counts(group: &GroupSpec, assignment: &Assignment) -> BTreeMap<(Uuid, i32), usize> {
    let mut owners = BTreeMap::new();
    for topic_id in group.members.values().flat_map(|member| member.topics.iter()) {
        let partitions = group.topics.get(topic_id).into_iter().flat_map(TopicSpec::partitions);
        owners.extend(partitions.map(|partition| ((*topic_id, partition), 0)));
    }
    assert!(assignment.keys().eq(group.members.keys()), "every member has an assignment");
    for (member_id, partitions) in assignment {
        assert!(partitions.values().all(|held| !held.is_empty()));
        for pair in pairs(partitions) {
            assert!(
                group.members[member_id].topics.contains(&pair.0),
                "the member subscribes to the topic"
            );
            *owners.get_mut(&pair).expect("the partition is assignable") += 1;
        }
    }
    owners
}

/// Returns the minimum sum of squared loads, by brute force.
fn least_squares(choices: &[Vec<usize>], loads: &mut Vec<usize>) -> usize {
    let Some((first, rest)) = choices.split_first() else {
        return loads.iter().map(|load| load * load).sum();
    };
    let mut least = usize::MAX;
    for &member in first {
        loads[member] += 1;
        least = least.min(least_squares(rest, loads));
        loads[member] -= 1;
    }
    least
}

proptest! {
    #[test]
    fn every_partition_has_one_member(first in group(), then in group()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let before = assignor.assign(&first);
            for group in [first.clone(), with_assignment(then.clone(), &before)] {
                let assignment = assignor.assign(&group);
                prop_assert!(owner_counts(&group, &assignment).values().all(|n| *n == 1));
                prop_assert_eq!(&assignment, &assignor.assign(&group));
            }
        }
    }

    /// The previous assignment may be invalid, for example with two owners of one partition.
    #[test]
    fn invalid_previous_assignment_is_repaired(
        group in group(),
        before in btree_map(0..12u8, btree_map((0..7u8).prop_map(topic_id), btree_set(-1..14i32, 1..9), 0..4), 0..12),
    ) {
        let before = before.into_iter().map(|(m, held)| (id(format!("m{m:02}")), Arc::new(held)));
        let group = with_assignment(group, &before.collect());
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let owners = owner_counts(&group, &assignor.assign(&group));
            prop_assert!(owners.values().all(|n| *n == 1));
        }
        let owners = owner_counts(&group, &Assignor::Simple.assign(&group));
        prop_assert!(owners.values().all(|n| *n >= 1));
    }

    #[test]
    fn uniform_and_simple_are_stable_for_unchanged_group(group in group()) {
        for assignor in [Assignor::Uniform, Assignor::Simple] {
            let first = assignor.assign(&group);
            let again = assignor.assign(&with_assignment(group.clone(), &first));
            prop_assert_eq!(&first, &again);
            prop_assert!(first.values().zip(again.values()).all(|(a, b)| Arc::ptr_eq(a, b)));
        }
    }

    /// With equal subscriptions, loads differ by at most one and no partition moves unnecessarily.
    #[test]
    fn uniform_is_balanced_and_sticky(first in group(), then in group()) {
        prop_assume!(then.common_topics().is_some());
        let group = with_assignment(then, &Assignor::Uniform.assign(&first));
        let assignment = Assignor::Uniform.assign(&group);
        let loads = loads(&assignment);
        prop_assert!(spread(loads.iter().copied()) <= 1);

        let held: Vec<_> = member_assignment::current_assignments(&group).iter().map(member_assignment::MemberAssignment::count).collect();
        let total: usize = loads.iter().sum();
        let least = total / loads.len();
        let extra = total % loads.len();
        let over = held.iter().filter(|count| **count > least).count();
        let could_stay = held.iter().map(|count| *count.min(&least)).sum::<usize>() + over.min(extra);
        let stayed = group.members.iter().map(|(member_id, member)| {
            let now: BTreeSet<_> = pairs(&assignment[member_id]).collect();
            pairs(&member.assigned).filter(|pair| now.contains(pair)).count()
        });
        prop_assert_eq!(stayed.sum::<usize>(), could_stay);
    }

    /// Compares with brute force for small groups with arbitrary subscriptions.
    #[test]
    fn uniform_is_as_even_as_subscriptions_allow(
        counts in vec(0..3i32, 4),
        subscriptions in vec(btree_set(0..4u8, 0..4), 1..5),
        before in vec(btree_map((0..4u8).prop_map(topic_id), btree_set(0..3i32, 1..3), 0..4), 4),
    ) {
        let topic = |partition_count| TopicSpec { partition_count, ..TopicSpec::default() };
        let member = |topics: &BTreeSet<u8>, assigned| MemberSpec {
            topics: Arc::new(topics.iter().copied().map(topic_id).collect()),
            assigned: Arc::new(assigned),
            ..MemberSpec::default()
        };
        let members = subscriptions.iter().zip(before).enumerate();
        let group = GroupSpec {
            topics: (0..).map(topic_id).zip(counts.into_iter().map(topic)).collect(),
            members: members.map(|(n, (s, b))| (id(format!("m{n}")), member(s, b))).collect(),
        };
        let assignment = Assignor::Uniform.assign(&group);
        let owners = owner_counts(&group, &assignment);
        let takers = |topic: &Uuid| {
            let all = group.members.values().enumerate();
            all.filter(|(_, m)| m.topics.contains(topic)).map(|(at, _)| at).collect::<Vec<_>>()
        };
        let choices: Vec<_> = owners.keys().map(|(topic, _)| takers(topic)).collect();
        let squares = loads(&assignment).iter().map(|load| load * load).sum::<usize>();
        prop_assert_eq!(squares, least_squares(&choices, &mut vec![0; group.members.len()]));
    }

    /// No member is idle, and all partitions have the same number of members.
    #[test]
    fn simple_shares_partitions_among_extra_members(first in group(), then in group()) {
        let group = with_assignment(then, &Assignor::Simple.assign(&first));
        let assignment = Assignor::Simple.assign(&group);
        let owners = owner_counts(&group, &assignment);
        if group.common_topics().is_some() && !owners.is_empty() {
            let sharing = group.members.len().div_ceil(owners.len());
            prop_assert!(owners.values().all(|count| *count == sharing));
            prop_assert!(spread(loads(&assignment)) <= 1);
            prop_assert!(loads(&assignment).iter().all(|load| *load >= 1));
        }
        prop_assert!(owners.values().all(|count| *count >= 1));
    }

    /// Joins need topics of equal size to be split in the same way.
    #[test]
    fn range_co_partitions_equal_topics(mut group in group()) {
        prop_assume!(group.common_topics().is_some());
        let alike = TopicSpec { partition_count: 7, ..TopicSpec::default() };
        group.topics.extend([0, 1].map(|topic| (topic_id(topic), alike.clone())));
        for member in group.members.values_mut() {
            member.topics = Arc::new([0, 1].map(topic_id).into());
        }
        for partitions in Assignor::Range.assign(&group).values() {
            prop_assert_eq!(partitions.get(&topic_id(0)), partitions.get(&topic_id(1)));
        }
    }
}

fn plain_group(members: &[&str], topics: &[i32]) -> GroupSpec {
    let topic = |partition_count: &i32| TopicSpec {
        partition_count: *partition_count,
        ..TopicSpec::default()
    };
    let topics: BTreeMap<_, _> = (0..).map(topic_id).zip(topics.iter().map(topic)).collect();
    let subscription = Arc::new(topics.keys().copied().collect::<BTreeSet<_>>());
    let member = |name: &&str| {
        (id(*name), MemberSpec { topics: subscription.clone(), ..MemberSpec::default() })
    };
    GroupSpec { members: members.iter().map(member).collect(), topics }
}

fn text(assignment: &Assignment) -> Vec<String> {
    let format_partition =
        |(topic, partition): (Uuid, i32)| format!("{}-{partition}", topic.as_bytes()[0]);
    let all = |partitions: &Arc<Partitions>| {
        pairs(partitions).map(format_partition).collect::<Vec<_>>().join(" ")
    };
    assignment.iter().map(|(member, partitions)| format!("{member}: {}", all(partitions))).collect()
}

/// As in Kafka, the first members get the larger ranges.
#[test]
fn range_orders_static_members_first() {
    let mut group = plain_group(&["a", "b", "c"], &[4, 3]);
    group.members.get_mut("c").unwrap().instance_id = Some(id("static"));
    let assignment = text(&Assignor::Range.assign(&group));
    assert_eq!(assignment, ["a: 0-2 1-1", "b: 0-3 1-2", "c: 0-0 0-1 1-0"]);
}

/// Each topic is spread over all members, in case one topic is busier than the others.
#[test]
fn uniform_spreads_each_topic() {
    let assignment = Assignor::Uniform.assign(&plain_group(&["a", "b", "c"], &[3, 3, 3]));
    assert_eq!(text(&assignment), ["a: 0-0 1-0 2-0", "b: 0-1 1-1 2-1", "c: 0-2 1-2 2-2"]);
}

#[test]
fn uniform_prefers_rack_local_partitions() {
    let mut group = plain_group(&["a", "b"], &[4]);
    let racks = ["west", "west", "east", "east"];
    let topic = group.topics.values_mut().next().unwrap();
    topic.racks = racks.map(|rack| [id(rack)].into()).into();
    for (member, rack) in [("a", "east"), ("b", "west")] {
        group.members.get_mut(member).unwrap().rack = Some(id(rack));
    }
    assert_eq!(text(&Assignor::Uniform.assign(&group)), ["a: 0-2 0-3", "b: 0-0 0-1"]);
}
