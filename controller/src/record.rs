//! The records of the metadata log: facts, named as Kafka names them.
//!
//! A record says what is true from its entry on; replaying it needs no decision. The bytes of a
//! record, and what a reader does with records newer than itself, are in [`encoding`].

pub mod encoding;
mod wire;
