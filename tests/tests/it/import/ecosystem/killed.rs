//! An import that is killed at any of its disk writes leaves Kafka's files intact.
//!
//! strace kills the import just before a modifying system call. That reaches every state that a kill can leave behind,
//! and does not depend on timing.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};

use tests::environment::barnabas_binary;
use tests::moving::moving;

use crate::import::{assert_same_lines, contents, import, populated, server_properties};

/// The system calls that modify files or their names. Not every architecture has all of them. An import's last one
/// writes the summary to stdout.
const MODIFYING_CALLS: &str = "?mkdir,mkdirat,?rename,?renameat,renameat2,?unlink,unlinkat,?rmdir,\
    write,writev,pwrite64,pwritev,?pwritev2,ftruncate,fallocate";

/// Runs an import under strace, with extra arguments for strace.
fn traced(properties: &Path, args: &[&str]) -> ExitStatus {
    let mut strace = Command::new("strace");
    strace
        .args(["-f", "-e", &format!("trace={MODIFYING_CALLS}")])
        .args(args)
        .arg(barnabas_binary());
    strace.args(["storage", "import"]).arg(properties);
    strace.output().expect("strace is installed").status
}

/// Returns each modifying call of an import with its highest count in any one thread, because strace counts per thread.
/// The distribution over sled's threads varies between runs.
fn changes(properties: &Path, trace: &Path) -> BTreeMap<String, usize> {
    let status = traced(properties, &["-o", trace.to_str().expect("a plain name")]);
    assert!(status.success(), "{status}");
    let trace = std::fs::read_to_string(trace).expect("strace wrote the trace");
    let mut per_thread: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for line in trace.lines() {
        let prefix = line.split_once('(').map(|(prefix, _)| prefix);
        if let Some((thread, call)) = prefix.and_then(|prefix| prefix.split_once(' ')) {
            *per_thread.entry((thread, call.trim())).or_default() += 1;
        }
    }
    let mut most = BTreeMap::new();
    for ((_, call), times) in per_thread {
        let count: &mut usize = most.entry(call.to_owned()).or_default();
        *count = times.max(*count);
    }
    most
}

/// Runs an import and kills it before a thread's `nth` invocation of `call`. Returns whether it was killed.
fn is_killed_at(properties: &Path, call: &str, nth: usize) -> bool {
    let inject = format!("inject={call}:signal=KILL:when={nth}");
    let status = traced(properties, &["-e", &inject]);
    assert!(status.signal() == Some(9) || status.success(), "{call} {nth}: {status}");
    status.signal().is_some()
}

/// Removes a folder and returns whether it existed.
fn remove(folder: &Path) -> bool {
    let exists = folder.exists();
    if exists {
        std::fs::remove_dir_all(folder).expect("the folder is removable");
    }
    exists
}

#[test]
#[ignore = "run ./test ecosystem"]
fn an_import_that_is_killed_at_any_change_leaves_kafka_usable() {
    let populated = populated();
    let kafka = populated.kafka.copy();
    let properties = server_properties(kafka.directory());
    let before = contents(&kafka);
    let data = kafka.directory().join("data");
    let ours = data.join("__cluster_metadata-1");
    let unfinished = data.join("__cluster_metadata-2");
    let changes = changes(&properties, &kafka.directory().join("trace"));
    assert!(remove(&ours), "the import completed");

    let killed = |call: &str, nth: usize| {
        let is_killed = is_killed_at(&properties, call, nth);
        let mut after = contents(&kafka);
        after.retain(|path, _| {
            let is_empty_file = path.ends_with(".lock") || path.ends_with("barnabas-format.v1");
            !is_empty_file && !path.starts_with(&ours) && !path.starts_with(&unfinished)
        });
        assert!(after == before, "{call} {nth}");
        is_killed
    };
    let mut kills = 0;
    let mut interrupted = 0;
    let mut finished = 0;
    for (call, times) in &changes {
        for nth in 1..=*times {
            kills += usize::from(killed(call, nth));
            interrupted += usize::from(remove(&unfinished));
            finished += usize::from(remove(&ours));
        }
    }
    let counted = format!("{kills} kills, {interrupted} and {finished} left, of {changes:?}");
    assert!(kills >= 12 && interrupted >= 8 && finished > 0, "{counted}");

    // The next import removes the leftovers, and can be killed during that too.
    assert!(killed("fallocate", 1) && unfinished.exists());
    for (call, nth) in [("unlinkat", 1), ("unlinkat", 3), ("mkdir", 1), ("fallocate", 1)] {
        assert!(killed(call, nth), "{call} {nth}");
    }
    assert!(unfinished.exists() && !ours.exists());
    let started = kafka.start();
    assert_same_lines(&moving("tell", &started.bootstrap()), &populated.snapshot);
    let kafka = started.stop();
    assert!(unfinished.exists(), "Kafka ignores the unfinished folder");
    let output = import(&properties, &[]).ok();
    assert!(output.contains("Imported.") && !unfinished.exists(), "{output}");
    drop(kafka);
}
