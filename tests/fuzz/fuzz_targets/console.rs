//! Fuzzes the HTTP port of a node in this process. The harness describes the input format.

#![no_main]

mod corpus;
#[path = "../../../broker/src/hostile/console.rs"]
mod harness;

use std::sync::LazyLock;
use std::time::Instant;

use broker_config::{BrokerConfig, Sources};
use harness::Console;
use libfuzzer_sys::fuzz_target;
use node_common::logging::LogLevels;

static CONSOLE: LazyLock<Console> = LazyLock::new(|| {
    let (address, mut overrides) = harness::config();
    // libFuzzer exits without running destructors, so each run replaces the data of the previous one.
    let data = std::env::current_exe().unwrap().with_extension("data");
    let _ = std::fs::remove_dir_all(&data);
    overrides.push(format!("log.dirs={}", data.display()));
    let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config;
    let levels = LogLevels::detached("info");
    std::thread::spawn(move || {
        broker_server::run::run(config, levels, Instant::now(), broker_console::start).unwrap()
    });
    Console::connect(address)
});

fuzz_target!(
    init: {
        corpus::add(&harness::seeds());
        LazyLock::force(&CONSOLE);
    },
    |input: &[u8]| {
        CONSOLE.run(input);
    }
);
