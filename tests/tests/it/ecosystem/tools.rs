//! Kafka's command-line tools must print the same output against Barnabas and Kafka.

mod cluster;
mod configs;
mod console;
mod dump_log;
mod features;
mod groups;
mod offsets;
mod replicas;
mod topics;
mod verifiable;
