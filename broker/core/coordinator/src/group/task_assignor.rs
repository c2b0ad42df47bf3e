//! The `sticky` task assignor of streams groups.
//!
//! Each task is active on one member, and a stateful task has its standbys in other processes. Stateful tasks are
//! balanced on their own, and so are all tasks together. A task stays on its member if the balance allows, and
//! otherwise prefers a member that has its state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::StrBytes;

/// The role in which a member runs a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TaskRole {
    Active,
    Standby,
    /// Never assigned here and internal to Kafka 4.4, but Kafka's records may contain it.
    Warmup,
}

/// Task partition numbers by role and subtopology.
pub(crate) type Tasks = BTreeMap<(TaskRole, StrBytes), BTreeSet<i32>>;

/// A subtopology as the assignor sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SubtopologySpec {
    pub task_count: i32,
    pub is_stateful: bool,
}

/// The input of the assignor.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamsGroupSpec {
    pub members: BTreeMap<StrBytes, StreamsMemberSpec>,
    pub subtopologies: BTreeMap<StrBytes, SubtopologySpec>,
    pub standby_replicas: usize,
}

/// A member as the assignor sees it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamsMemberSpec {
    /// Members of one process share its state directory.
    pub process_id: StrBytes,
    /// The previous target assignment.
    pub assigned: Arc<Tasks>,
}

/// Tasks by member ID.
pub(crate) type Assignment = BTreeMap<StrBytes, Arc<Tasks>>;

type Task<'a> = (&'a StrBytes, i32);

/// Computes the group's target assignment.
pub(crate) fn assign(group: &StreamsGroupSpec) -> Assignment {
    let mut state = AssignorState::new(group);
    if !state.members.is_empty() {
        let stateful = tasks(group, true);
        state.assign_active(&stateful);
        state.assign_active(&tasks(group, false));
        for _ in 0..group.standby_replicas {
            state.assign_standbys(&stateful);
        }
    }
    let members = state.members.into_iter();
    members
        .map(|(id, member, tasks)| {
            let is_same = *member.assigned == tasks;
            (id.clone(), if is_same { member.assigned.clone() } else { Arc::new(tasks) })
        })
        .collect()
}

fn tasks(group: &StreamsGroupSpec, is_stateful: bool) -> Vec<Task<'_>> {
    let subtopologies = group
        .subtopologies
        .iter()
        .filter(|(_, subtopology)| subtopology.is_stateful == is_stateful);
    subtopologies
        .flat_map(|(id, subtopology)| (0..subtopology.task_count).map(move |task| (id, task)))
        .collect()
}

/// The number of tasks per member that keeps loads within one of each other.
#[derive(Default)]
struct Quota {
    min: usize,
    /// The number of members that may get one extra task.
    extra: usize,
}

/// The state of the algorithm. Members are identified by their index in `members`.
struct AssignorState<'a> {
    members: Vec<(&'a StrBytes, &'a StreamsMemberSpec, Tasks)>,
    /// (task count, member), least loaded first.
    by_load: BTreeSet<(usize, usize)>,
    loads: Vec<usize>,
    /// The members that have each task so far, in any role.
    owners: BTreeMap<Task<'a>, Vec<usize>>,
    quota: Quota,
    /// The previous active and standby members of each task.
    before: BTreeMap<(TaskRole, Task<'a>), Vec<usize>>,
}

impl<'a> AssignorState<'a> {
    fn new(group: &'a StreamsGroupSpec) -> Self {
        let mut before = BTreeMap::<_, Vec<usize>>::new();
        for (index, member) in group.members.values().enumerate() {
            for ((role, subtopology), tasks) in member.assigned.iter() {
                let role =
                    if *role == TaskRole::Active { TaskRole::Active } else { TaskRole::Standby };
                for task in tasks {
                    before.entry((role, (subtopology, *task))).or_default().push(index);
                }
            }
        }
        let members = group.members.iter().map(|(id, member)| (id, member, Tasks::new())).collect();
        let count = group.members.len();
        let by_load = (0..count).map(|index| (0, index)).collect();
        let loads = vec![0; count];
        let owners = BTreeMap::new();
        let quota = Quota::default();
        Self { members, by_load, loads, owners, quota, before }
    }

    fn assign_active(&mut self, tasks: &[Task<'a>]) {
        self.raise_quota(tasks.len());
        let mut unassigned = Vec::new();
        for task in tasks {
            let previous =
                self.before.get(&(TaskRole::Active, *task)).and_then(|owners| owners.first());
            match previous.copied().filter(|index| self.has_capacity(*index)) {
                Some(index) => self.assign(TaskRole::Active, *task, index),
                None => unassigned.push(*task),
            }
        }
        unassigned.retain(|task| {
            let states = self.before.get(&(TaskRole::Standby, *task));
            let states = states.into_iter().flatten().copied();
            let index = states
                .filter(|index| self.has_capacity(*index))
                .min_by_key(|index| self.loads[*index]);
            if let Some(index) = index {
                self.assign(TaskRole::Active, *task, index);
            }
            index.is_none()
        });
        for task in unassigned {
            if let Some((_, index)) = self.by_load.first().copied() {
                self.assign(TaskRole::Active, task, index);
            }
        }
    }

    /// Adds one standby for each task, if a process without that task exists.
    fn assign_standbys(&mut self, tasks: &[Task<'a>]) {
        self.raise_quota(tasks.len());
        let mut unassigned = Vec::new();
        for task in tasks {
            match self.with_state(*task) {
                Some(index) => self.assign(TaskRole::Standby, *task, index),
                None => unassigned.push(*task),
            }
        }
        for task in unassigned {
            let mut owners = self.by_load.iter().map(|(_, index)| *index);
            if let Some(index) = owners.find(|index| self.is_elsewhere(task, *index)) {
                self.assign(TaskRole::Standby, task, index);
            }
        }
    }

    /// Returns a member that has the task's state and can take its standby.
    fn with_state(&self, task: Task<'a>) -> Option<usize> {
        let before =
            [TaskRole::Standby, TaskRole::Active].map(|role| self.before.get(&(role, task)));
        let mut before = before.into_iter().flatten().flatten().copied();
        before.find(|index| self.has_capacity(*index) && self.is_elsewhere(task, *index))
    }

    fn raise_quota(&mut self, tasks: usize) {
        let total = self.loads.iter().sum::<usize>() + tasks;
        let least = total / self.members.len();
        let extra = total % self.members.len();
        let above = self.by_load.range((least + 1, 0)..).count();
        self.quota = Quota { min: least, extra: extra.saturating_sub(above) };
    }

    fn has_capacity(&self, index: usize) -> bool {
        let load = self.loads[index];
        let quota = &self.quota;
        load < quota.min || (load == quota.min && quota.extra > 0)
    }

    /// Returns whether no member of this member's process has the task.
    fn is_elsewhere(&self, task: Task<'a>, index: usize) -> bool {
        let process = |index: usize| &self.members[index].1.process_id;
        let mut owners = self.owners.get(&task).into_iter().flatten();
        owners.all(|other| process(*other) != process(index))
    }

    fn assign(&mut self, role: TaskRole, task: Task<'a>, index: usize) {
        let (subtopology, number) = task;
        self.members[index].2.entry((role, subtopology.clone())).or_default().insert(number);
        self.owners.entry(task).or_default().push(index);
        if self.loads[index] == self.quota.min {
            self.quota.extra = self.quota.extra.saturating_sub(1);
        }
        self.by_load.remove(&(self.loads[index], index));
        self.loads[index] += 1;
        self.by_load.insert((self.loads[index], index));
    }
}

#[cfg(test)]
mod tests;
