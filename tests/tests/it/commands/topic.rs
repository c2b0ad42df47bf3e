//! `barnabas topic`.

use tests::tool::kcat;

use super::{ask, ask_until, note};
use crate::against::both;

#[test]
fn topics_come_change_and_go() {
    both(|bootstrap| {
        let mut said = String::new();
        for words in [
            "topic create commands-a commands-b -p 2 -r 1 --set retention.ms=1000000000",
            "topic create commands-a",
            "topic create commands-a --if-not-exists",
            "topic create commands-c --set retention.mss=1",
            "topic create commands-c --dry-run -p 3 -r 1",
            "topic describe commands-a commands-c",
            // One invalid change must prevent the others.
            "topic alter commands-a -p 1 --set cleanup.policy=compact",
            "topic alter commands-a",
            "topic describe commands-a",
            "topic alter commands-a -p 3 --set cleanup.policy=compact --unset retention.ms",
        ] {
            note(&mut said, bootstrap, words);
        }
        let _ = ask_until(bootstrap, "topic describe commands-a", "cleanup.policy=compact");
        let _ = ask_until(bootstrap, "topic offsets commands-a", "2          0      0");
        for words in [
            "topic describe commands-a commands-b",
            "topic delete commands-a",
            "topic delete commands-a commands-c --yes",
            "topic delete commands-a --dry-run",
            "topic delete commands-a commands-c --if-exists --yes",
        ] {
            note(&mut said, bootstrap, words);
        }
        said.replace(bootstrap, "BOOTSTRAP")
    });
}

#[test]
fn records_are_found_by_time_and_trimmed() {
    both(|bootstrap| {
        let mut said = String::new();
        note(&mut said, bootstrap, "topic create commands-trim -p 2 -r 1");
        let _ = kcat(bootstrap, "-P -t commands-trim -p 0", "1\n2\n3\n4\n");
        for words in [
            "topic offsets commands-trim",
            "topic offsets commands-trim --at -1h",
            "topic offsets commands-trim --at 2999-01-01 -o json",
            "topic trim commands-trim --before -1",
            "topic trim commands-trim --before -1 --dry-run",
            "topic trim commands-trim --before 1 --partition 7 --yes",
            // A mistyped offset beyond the end must not delete all records.
            "topic trim commands-trim --before 30 --partition 0 --yes",
            "topic trim commands-trim --before 2999-01-01 --yes",
            "topic trim commands-trim --before 3 --partition 0 --yes",
            "topic offsets commands-trim",
        ] {
            note(&mut said, bootstrap, words);
        }
        let left = kcat(bootstrap, "-C -t commands-trim -p 0 -o beginning -e -q", "");
        assert_eq!(left, "4\n");
        assert!(ask(bootstrap, "topic trim commands-trim --before end --yes").success);
        said
    });
}
