//! Registers schemas through all brokers, and checks that no ID is issued twice and that every broker resolves each ID.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use broker_client::json_api::registry::{RegistryRequest, RestRequest, RestResponse};
use broker_client::json_api::{decode_response, encode_request};
use serde_json::{Value, json};

use crate::kernel::MachineId;
use crate::run::client::Client;
use crate::run::plan::Feature;
use crate::run::random::one_in;
use crate::run::report::{count, fail};
use crate::run::world::{Phase, World, eventually};

/// The schemas of a run. Each has a unique name, which is also its subject.
#[derive(Default)]
pub(crate) struct Schemas {
    attempts: Cell<u32>,
    acknowledged: RefCell<BTreeMap<i64, String>>,
}

pub(super) async fn run(world: &'static World) {
    let schemas = Schemas::default();
    tokio::join!(schemas.run_client(world), schemas.run_client(world));
}

impl Schemas {
    async fn run_client(&self, world: &World) {
        let mut kept = Vec::new();
        while world.is_before(Phase::Recovery) {
            world.think(4_000).await;
            let Ok((id, name)) = self.register(world).await else { continue };
            if one_in(4) {
                for query in ["", "?permanent=true"] {
                    let target = format!("/subjects/{name}{query}");
                    _ = send(world.any_broker(), "DELETE", &target, String::new()).await;
                }
            } else if !world.plan.has(Feature::DataLoss) {
                kept.push((id, name));
            }
        }
        world.wait_for(Phase::LastWrites).await;
        kept.push(eventually(async || self.register(world).await).await);
        for schema in &kept {
            check(world, schema).await;
        }
    }

    /// Tries once to register a new schema, and returns its ID and its name.
    pub(in crate::run) async fn register(&self, world: &World) -> Result<(i64, String), String> {
        self.attempts.update(|attempts| attempts + 1);
        let name = format!("schema_{}_", self.attempts.get());
        let schema = json!({"type": "fixed", "name": name, "size": 1}).to_string();
        let target = format!("/subjects/{name}/versions");
        let body = json!({"schema": schema});
        let response = send(world.any_broker(), "POST", &target, body.to_string()).await?;
        let id = response["id"].as_i64().expect("a registration returns an ID");
        let earlier = self.acknowledged.borrow_mut().insert(id, name.clone());
        // A single node cannot notice that it was restored from an older disk.
        let may_forget =
            world.plan.has(Feature::DataLoss) && world.plan.brokers.clone().count() == 1;
        if let Some(earlier) = earlier.filter(|_| !may_forget) {
            fail(format!("the schema ID {id} was issued for both {earlier} and {name}"));
        }
        Ok((id, name))
    }
}

/// Waits until every broker resolves an ID to its schema.
pub(in crate::run) async fn check(world: &World, (id, name): &(i64, String)) {
    let target = format!("/schemas/ids/{id}");
    for broker in world.plan.brokers.clone() {
        let found = eventually(async || send(broker, "GET", &target, String::new()).await).await;
        if !found["schema"].to_string().contains(name) {
            world.violation(format!("broker {broker} returns {found} for the ID {id} of {name}"));
        }
    }
    count("checked schemas");
}

async fn send(
    broker: MachineId,
    method: &str,
    target: &str,
    body: String,
) -> Result<Value, String> {
    let request = RegistryRequest::Rest(RestRequest::new(method, target, body));
    let message = encode_request(&request).expect("the request is valid");
    let response = Client::new(8_000).call(broker, 0, &message).await?;
    let result = decode_response::<RestResponse>(&response);
    tracing::debug!(broker, ?result, "{method} {target}");
    match result {
        Ok(RestResponse { status: 200, body }) => {
            Ok(serde_json::from_str(&body).expect("the response is JSON"))
        }
        other => Err(format!("{method} {target} fails on broker {broker}: {other:?}")),
    }
}
