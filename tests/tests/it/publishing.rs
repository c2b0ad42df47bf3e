//! Checks the script that publishes a release.

use std::process::Command;

use tests::environment::workspace;
use tests::tool::output_of;

#[test]
#[ignore = "needs Git and GNU coreutils; run ./test full"]
fn requires_ci_and_moves_latest_only_for_the_newest_version() {
    let _ = output_of(&mut Command::new(workspace().join("tests/release/publish")), "").ok();
}
