//! Kafka's command line tools against Barnabas and Kafka: the same commands, the same answers.

mod configs;
mod console;
mod dump_log;
mod features;
mod groups;
mod offsets;
mod replicas;
mod topics;
mod verifiable;
