//! Tests of raft nodes, as a sole voter and in a three-node quorum.

use protocol_codec::{BrokerId, Uuid};

use crate::image::voters::Voter;

mod drivers;
mod liveness;
mod members;
mod restart;
mod restored;
mod simulation;
mod sole;
mod three;
mod world;

fn member(node_id: i32) -> Voter {
    Voter {
        node_id: BrokerId(node_id),
        directory_id: Uuid::from_bytes([u8::try_from(node_id).unwrap(); 16]),
    }
}
