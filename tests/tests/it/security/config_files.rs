//! Dynamic configs that name a device, a FIFO or a huge file.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use tests::secured::Secured;

use crate::commands::run_cli;

#[test]
fn a_keystore_must_be_a_small_regular_file() {
    let secured = Secured::new("SSL");
    let node = secured.node();
    let broker = node.start();
    let fifo = node.scratch().join("fifo");
    let huge = node.scratch().join("huge");
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    File::create(&huge).unwrap().set_len(64 << 20).unwrap();
    let client = secured.admin().file();
    let cli = |args: &str| run_cli(&broker.bootstrap(), &format!("{args} -F {}", client.display()));
    for (path, reason) in [
        (huge.as_path(), "limit of 16 MiB"),
        (fifo.as_path(), "expected a regular file"),
        (Path::new("/dev/zero"), "expected a regular file"),
    ] {
        let config = format!("listener.name.ssl.ssl.keystore.location={}", path.display());
        let output = cli(&format!("config set --broker 1 --yes {config}"));
        assert!(!output.success && output.stderr.contains(reason), "{output:?}");
    }
    let _ = cli("topic create t").ok();
}

#[test]
fn a_key_file_in_client_configs_must_be_a_regular_file() {
    let options = "-X security.protocol=ssl -X ssl.key.location=/dev/null";
    let output = run_cli("127.0.0.1:1", &format!("topic list {options}")).failed();
    assert!(output.contains("expected a regular file"), "{output}");
}
