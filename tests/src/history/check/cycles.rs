//! Finds cycles of dependencies between operations (Adya, "Weak Consistency", 1999).
//!
//! An operation has a write-write dependency on the writer of the record before its own, and a write-read dependency on
//! the writer of each record that it polled. One anomaly is reported per strongly connected component.

use std::collections::{BTreeMap, HashSet};

use super::{Analysis, Findings, Kind, name};

/// The indexes of an operation and of one that depends on it.
type Edge = (usize, usize);

pub(super) fn check(analysis: &Analysis<'_>, found: &mut Findings) {
    let is_dependency =
        |&(from, to): &Edge| from != to && analysis.has_effect[from] && analysis.has_effect[to];
    let neighbors = analysis.log.windows(2).filter(|pair| pair[0].key == pair[1].key);
    let writes = neighbors.filter_map(|it| analysis.writer(it[0]).zip(analysis.writer(it[1])));
    let writes: Vec<Edge> = writes.filter(is_dependency).collect();
    let reads = analysis.operations.iter().enumerate().flat_map(|(reader, operation)| {
        operation.polled().filter_map(move |record| Some((analysis.writer(record)?, reader)))
    });
    let reads: Vec<Edge> = reads.filter(is_dependency).collect();

    let count = analysis.operations.len();
    let [by_writes, by_reads, by_both] =
        [&writes, &reads, &[&writes[..], &reads[..]].concat()].map(|it| components(count, it));
    let mixed: Vec<Edge> =
        reads.iter().filter(|(from, to)| by_reads[*from] != by_reads[*to]).copied().collect();
    for (kind, component, edges) in [
        (Kind::WriteCycle, &by_writes, &writes),
        (Kind::CircularRead, &by_reads, &reads),
        (Kind::WriteReadCycle, &by_both, &mixed),
    ] {
        let on_cycle = edges.iter().filter(|(from, to)| component[*from] == component[*to]);
        let examples: BTreeMap<usize, Edge> = on_cycle.map(|it| (component[it.0], *it)).collect();
        for (from, to) in examples.into_values() {
            let [from, to] = [from, to].map(|index| name(&analysis.operations[index]));
            found.add(kind, format!("{from} and {to} depend on each other"));
        }
    }
}

/// Returns an identifier of each vertex's strongly connected component, with Kosaraju's algorithm.
fn components(count: usize, edges: &[Edge]) -> Vec<usize> {
    let mut forward = vec![Vec::new(); count];
    let mut backward = vec![Vec::new(); count];
    for &(from, to) in edges {
        forward[from].push(to);
        backward[to].push(from);
    }
    let mut visited = HashSet::new();
    let mut finished = Vec::new();
    for root in 0..count {
        finished.extend(visit(root, &mut forward, &mut visited));
    }
    visited.clear();
    let mut component = vec![0; count];
    for root in finished.into_iter().rev() {
        for vertex in visit(root, &mut backward, &mut visited) {
            component[vertex] = root;
        }
    }
    component
}

/// Returns the unvisited vertices that `root` reaches in depth-first postorder, and removes their edges. It does not
/// recurse, because a path can be as long as the history.
fn visit(root: usize, successors: &mut [Vec<usize>], visited: &mut HashSet<usize>) -> Vec<usize> {
    let mut path = Vec::from_iter(visited.insert(root).then_some(root));
    let mut finished = Vec::new();
    while let Some(&vertex) = path.last() {
        match successors[vertex].pop() {
            Some(next) => path.extend(visited.insert(next).then_some(next)),
            None => finished.extend(path.pop()),
        }
    }
    finished
}
