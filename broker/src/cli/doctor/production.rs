//! The output of `barnabas doctor --production`: the checklist, followed by the findings that it does not contain.

use std::collections::BTreeSet;

use broker_admin::doctor::checklist::{self, CLUSTER_ITEMS, ClusterFacts, Line, Status};
use broker_admin::doctor::{Level, Report};
use node_common::sort::{CollectBTree as _, OrderBy as _};
use node_common::terminal;
use serde::Serialize;

use super::node_items::{NODE_ITEMS, NodeFacts};
use crate::cli::session::Printable;
use crate::cli::style::Style;

const NO_CLUSTER: &str = "the cluster could not be described";
const NO_NODE: &str = "pass the node's server.properties, or run this command on the node as its user, without -b, -F or a profile";

#[derive(Debug, Serialize)]
pub(super) struct Checklist {
    cluster: Vec<Line>,
    nodes: Vec<NodeLines>,
    /// The brokers and voters whose own items were not checked.
    other_nodes: BTreeSet<i32>,
    #[serde(flatten)]
    rest: Report,
}

#[derive(Debug, Serialize)]
struct NodeLines {
    /// `None` if no node's configuration is available.
    id: Option<i32>,
    items: Vec<Line>,
}

impl Checklist {
    /// Evaluates all items. `report` has the results of the ordinary checks.
    pub(super) fn new(cluster: Option<&ClusterFacts>, nodes: &[NodeFacts], report: Report) -> Self {
        let evaluate = |node: &NodeFacts| NodeLines {
            id: Some(node.config.node_id.0),
            items: node.evaluate(),
        };
        let mut nodes: Vec<NodeLines> = nodes.iter().map(evaluate).collect();
        nodes.order_by_key(|node| node.id);
        // A config file can belong to a running node.
        nodes
            .dedup_by(|a, b| a.id == b.id && a.items.iter().map(line).eq(b.items.iter().map(line)));
        if nodes.is_empty() {
            nodes.push(NodeLines {
                id: None,
                items: checklist::evaluate(&NODE_ITEMS, Err(NO_NODE)),
            });
        }
        let members = cluster.into_iter().flat_map(|ClusterFacts { view, .. }| {
            let voters = view.quorum.voters.iter().map(|voter| voter.id);
            voters.chain(view.brokers.iter().map(|broker| broker.id))
        });
        let other_nodes =
            members.filter(|id| nodes.iter().all(|node| node.id != Some(*id))).collect_btree();
        let cluster = checklist::evaluate(&CLUSTER_ITEMS, cluster.ok_or(NO_CLUSTER));
        let mut checklist = Self { cluster, nodes, other_nodes, rest: Report::default() };
        let mut rest = report;
        rest.findings.retain(|it| checklist.lines().all(|line| line.outcome.message != it.message));
        checklist.rest = rest;
        checklist
    }

    /// Returns the number of problems in the checklist and in the other findings.
    pub(super) fn problems(&self) -> usize {
        let problems = self.lines().filter(|line| line.outcome.status == Status::Problem);
        problems.count() + self.rest.count(Level::Problem)
    }

    /// Returns whether every item of the cluster and of the examined nodes was checked.
    pub(super) fn is_complete(&self) -> bool {
        self.lines().all(|line| line.outcome.status != Status::NotChecked)
    }

    fn lines(&self) -> impl Iterator<Item = &Line> {
        self.cluster.iter().chain(self.nodes.iter().flat_map(|node| &node.items))
    }
}

impl Printable for Checklist {
    fn text(&self) -> String {
        let section =
            |title: &str, body: String| format!("{}\n{body}", Style::Heading.paint(title));
        let mut sections = vec![section("Cluster", self.cluster.iter().map(line).collect())];
        for NodeLines { id, items } in &self.nodes {
            let title = id.map_or("Node".to_owned(), |id| format!("Node {id}"));
            sections.push(section(&title, items.iter().map(line).collect()));
        }
        if !self.other_nodes.is_empty() {
            let ids = Vec::from_iter(self.other_nodes.iter().map(i32::to_string)).join(", ");
            let body = format!("not checked: node {ids}: run this command on each node\n");
            sections.push(section("Other nodes", body));
        }
        if !self.rest.findings.is_empty() || !self.rest.not_checked.is_empty() {
            sections.push(section("Other checks", self.rest.text()));
        }
        sections.join("\n")
    }
}

fn line(Line { item, outcome }: &Line) -> String {
    let label = match outcome.status {
        Status::Ok => Style::Good.paint("ok"),
        Status::Problem => Style::Bad.paint("problem"),
        Status::Advice => Style::Warning.paint("advice"),
        Status::NotChecked => "not checked".to_owned(),
    };
    format!("{label}: {item}: {}\n", terminal::escape(&outcome.message))
}
