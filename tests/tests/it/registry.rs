//! The built-in schema registry.

mod access;
mod api;
mod authentication;
mod bad_records;
mod cluster;
mod compatibility;
mod copy;
mod ecosystem;
mod full_validation;
mod hostile;
mod identity;
mod options;
mod tools;
mod topic;
mod validation;

use serde_json::{Value, json};
use tests::barnabas::{Barnabas, Node};
use tests::registry::{Registry, schema};

/// Starts a single node with the registry.
fn start() -> (Node, Barnabas, Registry) {
    let mut node = Node::new();
    let registry = Registry::on(&mut node);
    let broker = node.start();
    (node, broker, registry)
}

fn proto3(declarations: &str) -> Value {
    schema("PROTOBUF", &format!("syntax = \"proto3\"; {declarations}"))
}

/// Makes `schema` refer to version 1 of the subject `name`.
fn referring(mut schema: Value, name: &str) -> Value {
    schema["references"] = json!([{"name": name, "subject": name, "version": 1}]);
    schema
}
