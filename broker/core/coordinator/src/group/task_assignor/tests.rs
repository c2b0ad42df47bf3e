//! Property tests of the assignor, with random groups that change between assignments.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;

fn id(text: impl Into<String>) -> StrBytes {
    StrBytes::from(text.into())
}

fn group() -> impl Strategy<Value = StreamsGroupSpec> {
    let part = (0..9i32, any::<bool>());
    let part =
        part.prop_map(|(task_count, is_stateful)| SubtopologySpec { task_count, is_stateful });
    let members = btree_map(0..9u8, 0..4u8, 1..9);
    (members, vec(part, 0..4), 0..3usize).prop_map(|(members, parts, standby_replicas)| {
        let member = |(number, process): (u8, u8)| {
            let process_id = id(format!("process-{process}"));
            (
                id(format!("m{number}")),
                StreamsMemberSpec { process_id, ..StreamsMemberSpec::default() },
            )
        };
        StreamsGroupSpec {
            members: members.into_iter().map(member).collect(),
            subtopologies: parts
                .into_iter()
                .enumerate()
                .map(|(n, part)| (id(n.to_string()), part))
                .collect(),
            standby_replicas,
        }
    })
}

fn with_assignment(mut group: StreamsGroupSpec, assignment: &Assignment) -> StreamsGroupSpec {
    for (member_id, member) in &mut group.members {
        member.assigned = assignment.get(member_id).cloned().unwrap_or_default();
    }
    group
}

/// Returns (member, role, subtopology, partition) for every assigned task.
fn all(assignment: &Assignment) -> impl Iterator<Item = (&StrBytes, TaskRole, &StrBytes, i32)> {
    assignment.iter().flat_map(|(member, tasks)| {
        tasks.iter().flat_map(move |((role, part), numbers)| {
            numbers.iter().map(move |number| (member, *role, part, *number))
        })
    })
}

fn spread(
    group: &StreamsGroupSpec,
    assignment: &Assignment,
    counts: impl Fn(TaskRole, &SubtopologySpec) -> bool,
) -> usize {
    let load = |member: &StrBytes| {
        let own = all(assignment).filter(|(other, role, part, _)| {
            *other == member && counts(*role, &group.subtopologies[*part])
        });
        own.count()
    };
    let loads: Vec<_> = group.members.keys().map(load).collect();
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

proptest! {
    #[test]
    fn each_task_runs_once_and_its_standbys_are_elsewhere(first in group(), then in group()) {
        let group = with_assignment(then, &assign(&first));
        let assignment = assign(&group);
        let processes: BTreeSet<_> = group.members.values().map(|m| &m.process_id).collect();
        for (part_id, part) in &group.subtopologies {
            for number in 0..part.task_count {
                let at = all(&assignment).filter(|(_, _, part, other)| *part == part_id && *other == number);
                let at: Vec<_> = at.map(|(member, role, ..)| (role, member)).collect();
                let active = at.iter().filter(|(role, _)| *role == TaskRole::Active).count();
                prop_assert_eq!(active, 1);
                let standbys = group.standby_replicas.min(processes.len() - 1);
                prop_assert_eq!(at.len() - 1, if part.is_stateful { standbys } else { 0 });
                let there: BTreeSet<_> = at.iter().map(|(_, m)| &group.members[*m].process_id).collect();
                prop_assert_eq!(there.len(), at.len(), "one in each process");
            }
        }
        prop_assert!(all(&assignment).all(|(_, _, part, n)| n < group.subtopologies[part].task_count));
    }

    #[test]
    fn stateful_and_total_tasks_are_balanced(first in group(), then in group()) {
        let group = with_assignment(then, &assign(&first));
        let assignment = assign(&group);
        let active = |role| role == TaskRole::Active;
        prop_assert!(spread(&group, &assignment, |role, part| active(role) && part.is_stateful) <= 1);
        prop_assert!(spread(&group, &assignment, |role, _| active(role)) <= 1);
    }

    /// Reassigning an unchanged group moves no active task, even if some members have one extra.
    #[test]
    fn active_tasks_are_sticky(group in group()) {
        let first = assign(&group);
        let again = assign(&with_assignment(group, &first));
        let running = |assignment| -> Vec<_> {
            let tasks = all(assignment).filter(|(_, role, ..)| *role == TaskRole::Active);
            tasks.map(|(member, _, part, number)| (member.clone(), part.clone(), number)).collect()
        };
        prop_assert_eq!(running(&first), running(&again));
    }
}

/// The departed member's state does not have to be restored from scratch.
#[test]
fn a_standby_takes_over() {
    let member = |process: &str| StreamsMemberSpec {
        process_id: id(process),
        ..StreamsMemberSpec::default()
    };
    let mut group = StreamsGroupSpec {
        members: ["a", "b", "c"].map(|name| (id(name), member(name))).into(),
        subtopologies: [(id("0"), SubtopologySpec { task_count: 6, is_stateful: true })].into(),
        standby_replicas: 1,
    };
    let first = assign(&group);
    group.members.remove("b");
    let then = assign(&with_assignment(group, &first));
    let of = |assignment: &Assignment, role, member: &str| -> BTreeSet<i32> {
        assignment[member].get(&(role, id("0"))).cloned().unwrap_or_default()
    };
    for member in ["a", "c"] {
        let ran = of(&first, TaskRole::Active, member);
        let had = of(&first, TaskRole::Standby, member);
        let runs = of(&then, TaskRole::Active, member);
        assert!(runs.is_superset(&ran) && runs.len() == 3);
        assert!(runs.is_subset(&ran.union(&had).copied().collect()), "{first:?} {then:?}");
    }
}

#[test]
fn the_previous_owner_keeps_the_extra_task() {
    for owner in ["a", "b"] {
        let group = StreamsGroupSpec {
            members: ["a", "b"].map(|name| (id(name), StreamsMemberSpec::default())).into(),
            subtopologies: [(id("0"), SubtopologySpec { task_count: 3, is_stateful: true })].into(),
            standby_replicas: 0,
        };
        let active = (TaskRole::Active, id("0"));
        let tasks = Arc::new(Tasks::from([(active.clone(), [0, 1, 2].into())]));
        let assignment = assign(&with_assignment(group, &[(id(owner), tasks)].into()));
        assert_eq!(assignment[owner][&active].len(), 2);
    }
}
