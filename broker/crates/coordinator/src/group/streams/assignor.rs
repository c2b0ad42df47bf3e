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
pub enum Role {
    Active,
    Standby,
    /// Never assigned here and internal to Kafka 4.4, but Kafka's records may contain it.
    Warmup,
}

/// Task partition numbers by role and subtopology.
pub type Tasks = BTreeMap<(Role, StrBytes), BTreeSet<i32>>;

/// A subtopology as the assignor sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Part {
    pub task_count: i32,
    pub is_stateful: bool,
}

/// The input of the assignor.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Group {
    pub members: BTreeMap<StrBytes, Member>,
    pub parts: BTreeMap<StrBytes, Part>,
    pub standby_replicas: usize,
}

/// A member as the assignor sees it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Member {
    /// Members of one process share its state directory.
    pub process_id: StrBytes,
    /// The previous target assignment.
    pub assigned: Arc<Tasks>,
}

/// Tasks by member ID.
pub type Assignment = BTreeMap<StrBytes, Arc<Tasks>>;

type Task<'a> = (&'a StrBytes, i32);

/// Computes the group's target assignment.
pub fn assign(group: &Group) -> Assignment {
    let mut table = Table::new(group);
    if !table.members.is_empty() {
        let stateful = tasks(group, true);
        table.place_active(&stateful);
        table.place_active(&tasks(group, false));
        for _ in 0..group.standby_replicas {
            table.place_standbys(&stateful);
        }
    }
    let members = table.members.into_iter();
    members
        .map(|(id, member, tasks)| {
            let is_same = *member.assigned == tasks;
            (id.clone(), if is_same { member.assigned.clone() } else { Arc::new(tasks) })
        })
        .collect()
}

fn tasks(group: &Group, is_stateful: bool) -> Vec<Task<'_>> {
    let parts = group.parts.iter().filter(|(_, part)| part.is_stateful == is_stateful);
    parts.flat_map(|(id, part)| (0..part.task_count).map(move |task| (id, task))).collect()
}

/// The number of tasks per member that keeps loads within one of each other.
#[derive(Default)]
struct Quota {
    least: usize,
    /// The number of members that may get one extra task.
    extra: usize,
}

/// The state of the algorithm. Members are identified by their index in `members`.
struct Table<'a> {
    members: Vec<(&'a StrBytes, &'a Member, Tasks)>,
    /// (task count, member), least loaded first.
    by_load: BTreeSet<(usize, usize)>,
    loads: Vec<usize>,
    /// The members that have each task so far, in any role.
    places: BTreeMap<Task<'a>, Vec<usize>>,
    quota: Quota,
    /// The previous active and standby members of each task.
    before: BTreeMap<(Role, Task<'a>), Vec<usize>>,
}

impl<'a> Table<'a> {
    fn new(group: &'a Group) -> Self {
        let mut before = BTreeMap::<_, Vec<usize>>::new();
        for (at, member) in group.members.values().enumerate() {
            for ((role, part), tasks) in member.assigned.iter() {
                let role = if *role == Role::Active { Role::Active } else { Role::Standby };
                for task in tasks {
                    before.entry((role, (part, *task))).or_default().push(at);
                }
            }
        }
        let members = group.members.iter().map(|(id, member)| (id, member, Tasks::new())).collect();
        let count = group.members.len();
        let by_load = (0..count).map(|at| (0, at)).collect();
        let (loads, places, quota) = (vec![0; count], BTreeMap::new(), Quota::default());
        Self { members, by_load, loads, places, quota, before }
    }

    fn place_active(&mut self, tasks: &[Task<'a>]) {
        self.expect_more(tasks.len());
        let mut open = Vec::new();
        for task in tasks {
            let was_at = self.before.get(&(Role::Active, *task)).and_then(|places| places.first());
            match was_at.copied().filter(|at| self.has_room(*at)) {
                Some(at) => self.place(Role::Active, *task, at),
                None => open.push(*task),
            }
        }
        open.retain(|task| {
            let states = self.before.get(&(Role::Standby, *task));
            let states = states.into_iter().flatten().copied();
            let at = states.filter(|at| self.has_room(*at)).min_by_key(|at| self.loads[*at]);
            if let Some(at) = at {
                self.place(Role::Active, *task, at);
            }
            at.is_none()
        });
        for task in open {
            if let Some((_, at)) = self.by_load.first().copied() {
                self.place(Role::Active, task, at);
            }
        }
    }

    /// Adds one standby for each task, if a process without that task exists.
    fn place_standbys(&mut self, tasks: &[Task<'a>]) {
        self.expect_more(tasks.len());
        let mut open = Vec::new();
        for task in tasks {
            match self.with_state(*task) {
                Some(at) => self.place(Role::Standby, *task, at),
                None => open.push(*task),
            }
        }
        for task in open {
            let mut places = self.by_load.iter().map(|(_, at)| *at);
            if let Some(at) = places.find(|at| self.is_elsewhere(task, *at)) {
                self.place(Role::Standby, task, at);
            }
        }
    }

    /// Returns a member that has the task's state and can take its standby.
    fn with_state(&self, task: Task<'a>) -> Option<usize> {
        let before = [Role::Standby, Role::Active].map(|role| self.before.get(&(role, task)));
        let mut before = before.into_iter().flatten().flatten().copied();
        before.find(|at| self.has_room(*at) && self.is_elsewhere(task, *at))
    }

    fn expect_more(&mut self, tasks: usize) {
        let total = self.loads.iter().sum::<usize>() + tasks;
        let (least, extra) = (total / self.members.len(), total % self.members.len());
        let above = self.by_load.range((least + 1, 0)..).count();
        self.quota = Quota { least, extra: extra.saturating_sub(above) };
    }

    fn has_room(&self, at: usize) -> bool {
        let (load, quota) = (self.loads[at], &self.quota);
        load < quota.least || (load == quota.least && quota.extra > 0)
    }

    /// Returns whether no member of this member's process has the task.
    fn is_elsewhere(&self, task: Task<'a>, at: usize) -> bool {
        let process = |at: usize| &self.members[at].1.process_id;
        let mut places = self.places.get(&task).into_iter().flatten();
        places.all(|other| process(*other) != process(at))
    }

    fn place(&mut self, role: Role, task: Task<'a>, at: usize) {
        let (part, number) = task;
        self.members[at].2.entry((role, part.clone())).or_default().insert(number);
        self.places.entry(task).or_default().push(at);
        if self.loads[at] == self.quota.least {
            self.quota.extra = self.quota.extra.saturating_sub(1);
        }
        self.by_load.remove(&(self.loads[at], at));
        self.loads[at] += 1;
        self.by_load.insert((self.loads[at], at));
    }
}

#[cfg(test)]
mod tests;
