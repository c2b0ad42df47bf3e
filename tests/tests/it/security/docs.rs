//! Runs the shell commands in `docs/operate/security.md` verbatim.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use tests::environment::{barnabas_binary, workspace};
use tests::ports::free_port;
use tests::tool::{self, output_of};

use crate::walkthroughs::blocks;

const TOOLS: [&str; 1] = ["kafka-console-consumer"];

/// Installs `barnabas` and Kafka's tools in `directory` under their usual names.
fn install_programs(directory: &Path) {
    symlink(barnabas_binary(), directory.join("barnabas")).expect("the directory is new");
    for name in TOOLS {
        let command = tool::command(name);
        let args = std::iter::once(command.get_program()).chain(command.get_args());
        let args: Vec<String> = args.map(|word| format!("'{}'", word.display())).collect();
        let file = directory.join(format!("{name}.sh"));
        fs::write(&file, format!("#!/bin/sh\nexec {} \"$@\"\n", args.join(" "))).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    }
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn documented_commands_work() {
    let doc = fs::read_to_string(workspace().join("docs/operate/security.md")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    install_programs(directory.path());
    // The first block starts the node in the background, and a reader waits for it before entering the next block.
    let wait = "until barnabas health --ready -b localhost:9092 --tls-ca ca.pem --user admin \
                --password change-me; do sleep 0.1; done\n";
    // Only the port is changed, because 9092 may be in use.
    let lines = blocks(&doc, "sh").join(wait).replace(":9092", &format!(":{}", free_port()));
    let script = format!("trap 'kill %1; wait' EXIT\nset -e\n{lines}");
    let path = format!("{}:{}", directory.path().display(), std::env::var("PATH").unwrap());
    let mut bash = Command::new("timeout");
    bash.args(["300", "bash", "-c", &script]).current_dir(directory.path()).env("PATH", path);
    let output = output_of(&mut bash, "").ok();
    let consumed = output.lines().filter(|line| *line == "Dear Mr. Land Surveyor").count();
    assert_eq!(consumed, 2, "{output}");
}
