//! Checks the release script, the archives that it builds and the hosted workflows.

use std::process::Command;

use tests::environment::workspace;
use tests::tool::output_of;

fn run(command: &mut Command) {
    let output = command.output().expect("the script is executable");
    let log = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{command:?} failed:\n{}", String::from_utf8_lossy(&log));
}

/// The glibc version depends on how the binary is linked, so this test cannot reuse the binary of the other tests.
#[test]
#[ignore = "run ./test ecosystem"]
fn archives_run_on_both_architectures_and_match_their_checksums_and_sboms() {
    run(Command::new("rustup").args([
        "target",
        "add",
        "x86_64-unknown-linux-gnu",
        "aarch64-unknown-linux-gnu",
    ]));
    let out = tempfile::tempdir().unwrap();
    run(Command::new(workspace().join("packaging/release"))
        .args(["--profile", "unoptimized", "--out"])
        .arg(out.path())
        .args(["archive", "sbom", "checksums"]));
    run(Command::new(workspace().join("tests/release/check")).arg(out.path()));
}

#[test]
#[ignore = "run ./test ecosystem"]
fn script_rejects_invalid_arguments() {
    for (arguments, message) in [
        (
            &["--target", "riscv64gc-unknown-linux-gnu"][..],
            "can build only: x86_64-unknown-linux-gnu",
        ),
        (&["--image", "barnabas:1"], "without a tag"),
        (&["--profile"], "--profile needs a value"),
        (&["msi"], "Choose from: archive"),
    ] {
        let mut command = Command::new(workspace().join("packaging/release"));
        let error = output_of(command.args(arguments), "").failed();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn workflows_and_release_scripts_pass_their_linters() {
    let script = "set -e; PATH=$(packaging/tool actionlint):$PATH; actionlint .github/workflows/*.yml; \
                  shellcheck packaging/{release,publish,tool,npm/build,npm/barnabas} tests/release/{check,previous,publish}";
    run(Command::new("bash").args(["-c", script]).current_dir(workspace()));
}

/// It installs every linter, whereas `./test lint` installs only those that a file needs.
#[test]
#[ignore = "run ./test ecosystem"]
fn the_linters_reject_bad_files_unless_they_are_exempt() {
    run(&mut Command::new(workspace().join("tests/lint/test")));
}
