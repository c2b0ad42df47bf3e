//! Property tests of the assignor, with random groups that change between assignments.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;

fn id(text: impl Into<String>) -> StrBytes {
    StrBytes::from(text.into())
}

fn group() -> impl Strategy<Value = Group> {
    let part = (0..9i32, any::<bool>());
    let part = part.prop_map(|(task_count, is_stateful)| Part { task_count, is_stateful });
    let members = btree_map(0..9u8, 0..4u8, 1..9);
    (members, vec(part, 0..4), 0..3usize).prop_map(|(members, parts, standby_replicas)| {
        let member = |(number, process): (u8, u8)| {
            let process_id = id(format!("process-{process}"));
            (id(format!("m{number}")), Member { process_id, ..Member::default() })
        };
        Group {
            members: members.into_iter().map(member).collect(),
            parts: parts
                .into_iter()
                .enumerate()
                .map(|(n, part)| (id(n.to_string()), part))
                .collect(),
            standby_replicas,
        }
    })
}

fn with(mut group: Group, assignment: &Assignment) -> Group {
    for (member_id, member) in &mut group.members {
        member.assigned = assignment.get(member_id).cloned().unwrap_or_default();
    }
    group
}

/// Returns (member, role, subtopology, partition) for every assigned task.
fn all(assignment: &Assignment) -> impl Iterator<Item = (&StrBytes, Role, &StrBytes, i32)> {
    assignment.iter().flat_map(|(member, tasks)| {
        tasks.iter().flat_map(move |((role, part), numbers)| {
            numbers.iter().map(move |number| (member, *role, part, *number))
        })
    })
}

fn spread(group: &Group, assignment: &Assignment, counts: impl Fn(Role, &Part) -> bool) -> usize {
    let load = |member: &StrBytes| {
        let own = all(assignment)
            .filter(|(one, role, part, _)| *one == member && counts(*role, &group.parts[*part]));
        own.count()
    };
    let loads: Vec<_> = group.members.keys().map(load).collect();
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

proptest! {
    #[test]
    fn each_task_runs_once_and_its_standbys_are_elsewhere(first in group(), then in group()) {
        let group = with(then, &assign(&first));
        let assignment = assign(&group);
        let processes: BTreeSet<_> = group.members.values().map(|m| &m.process_id).collect();
        for (part_id, part) in &group.parts {
            for number in 0..part.task_count {
                let at = all(&assignment).filter(|(_, _, part, one)| *part == part_id && *one == number);
                let at: Vec<_> = at.map(|(member, role, ..)| (role, member)).collect();
                let active = at.iter().filter(|(role, _)| *role == Role::Active).count();
                prop_assert_eq!(active, 1);
                let standbys = group.standby_replicas.min(processes.len() - 1);
                prop_assert_eq!(at.len() - 1, if part.is_stateful { standbys } else { 0 });
                let there: BTreeSet<_> = at.iter().map(|(_, m)| &group.members[*m].process_id).collect();
                prop_assert_eq!(there.len(), at.len(), "one in each process");
            }
        }
        prop_assert!(all(&assignment).all(|(_, _, part, n)| n < group.parts[part].task_count));
    }

    #[test]
    fn tasks_with_state_are_even_and_so_are_all(first in group(), then in group()) {
        let group = with(then, &assign(&first));
        let assignment = assign(&group);
        let active = |role| role == Role::Active;
        prop_assert!(spread(&group, &assignment, |role, part| active(role) && part.is_stateful) <= 1);
        prop_assert!(spread(&group, &assignment, |role, _| active(role)) <= 1);
    }

    /// Reassigning an unchanged group moves no active task, even if some members have one extra.
    #[test]
    fn running_tasks_stay_where_nothing_has_changed(group in group()) {
        let first = assign(&group);
        let again = assign(&with(group, &first));
        let running = |assignment| -> Vec<_> {
            let tasks = all(assignment).filter(|(_, role, ..)| *role == Role::Active);
            tasks.map(|(member, _, part, number)| (member.clone(), part.clone(), number)).collect()
        };
        prop_assert_eq!(running(&first), running(&again));
    }
}

/// The departed member's state does not have to be restored from scratch.
#[test]
fn a_standby_takes_over() {
    let member = |process: &str| Member { process_id: id(process), ..Member::default() };
    let mut group = Group {
        members: ["a", "b", "c"].map(|name| (id(name), member(name))).into(),
        parts: [(id("0"), Part { task_count: 6, is_stateful: true })].into(),
        standby_replicas: 1,
    };
    let first = assign(&group);
    group.members.remove("b");
    let then = assign(&with(group, &first));
    let of = |assignment: &Assignment, role, member: &str| -> BTreeSet<i32> {
        assignment[member].get(&(role, id("0"))).cloned().unwrap_or_default()
    };
    for member in ["a", "c"] {
        let ran = of(&first, Role::Active, member);
        let had = of(&first, Role::Standby, member);
        let runs = of(&then, Role::Active, member);
        assert!(runs.is_superset(&ran) && runs.len() == 3);
        assert!(runs.is_subset(&ran.union(&had).copied().collect()), "{first:?} {then:?}");
    }
}
