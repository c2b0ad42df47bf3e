//! `barnabas acl`, `user` and `quota`.

use std::process::Command;

use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::tool::output_of;

use super::{ask, ask_until, note};
use crate::against::both_by_acls;

/// Keeps only the lines that contain `name` and normalizes their whitespace.
fn lines_of(text: &str, name: &str) -> String {
    text.lines().filter(|line| line.contains(name)).fold(String::new(), |all, line| {
        all + &Vec::from_iter(line.split_whitespace()).join(" ") + "\n"
    })
}

#[test]
fn who_may_do_what_is_said_shown_and_taken_back() {
    both_by_acls(|bootstrap| {
        let mut said = String::new();
        for words in [
            "acl add --user ops-alice --consume --topic ops-orders --group ops-g --dry-run",
            "acl add --user ops-alice --consume --topic ops-orders --group ops-g",
            "acl add --user ops-alice --operation Write --topic ops- --prefixed --host 10.0.0.1 --deny",
            "acl add --user ops-alice --operation Fly --topic ops-orders",
            "acl add --user ops-alice --operation Read",
        ] {
            note(&mut said, bootstrap, words);
        }
        let _ = ask_until(bootstrap, "acl list --user ops-alice", "10.0.0.1");
        for words in [
            "acl list --user ops-alice",
            "acl list --user ops-alice --topic ops-orders -o json",
            "acl check --user ops-alice --operation Read --topic ops-orders",
            "acl remove --user ops-alice --operation Describe",
            "acl remove --user ops-alice --topic ops-orders --operation Describe --yes",
        ] {
            note(&mut said, bootstrap, words);
        }
        // Kafka's broker applies a removal only after it has responded.
        let until_gone = |words: &str, text: &str| {
            wait_until(&format!("no {text} in the output of {words}"), || {
                (!ask(bootstrap, words).ok().to_lowercase().contains(text)).then_some(())
            });
        };
        until_gone("acl list --user ops-alice --topic ops-orders", "describe");
        note(&mut said, bootstrap, "acl remove --user ops-alice --yes");
        until_gone("acl list --user ops-alice", "ops-alice");
        note(&mut said, bootstrap, "acl remove --user ops-alice --yes");
        note(&mut said, bootstrap, "acl remove --yes");
        said
    });
}

#[test]
fn users_and_their_quotas_come_change_and_go() {
    both_by_acls(|bootstrap| {
        let with_password = |words: &str, password: &str| {
            let mut command = Command::new(barnabas_binary());
            let answer =
                output_of(command.args(words.split(' ')).args(["-b", bootstrap]), password);
            assert!(!answer.stderr.contains("hunter"), "{}", answer.stderr);
            format!("$ {words}\n{}{}{}\n", answer.success, answer.stdout, answer.stderr)
        };
        let mut said = with_password("user add ops-bob", "hunter2\n");
        said += &with_password(
            "user add ops-carol --mechanism scram-sha-512 --iterations 8192",
            "hunter3",
        );
        let _ = ask_until(bootstrap, "user list", "ops-carol");
        said += &with_password("user add ops-bob", "hunter4\n");
        said += &with_password("user password ops-bob", "");
        said += &with_password("user password ops-bob", "hunter5\n");
        said += &with_password("user password ops-nobody", "hunter5\n");
        said += &lines_of(&ask(bootstrap, "user list").ok(), "ops-");
        for words in [
            "user remove ops-bob ops-carol",
            "user remove ops-bob ops-carol --yes",
            "quota set --user ops-bob --client ops-c --produce 10M --requests 50",
            "quota set --user ops-bob --consume 1.5k",
            "quota set --produce 1",
            "quota set --user ops-bob",
        ] {
            note(&mut said, bootstrap, words);
        }
        let _ = ask_until(bootstrap, "quota list", "1536");
        said += &lines_of(&ask(bootstrap, "quota list").ok(), "ops-");
        for words in [
            "quota list --user ops-bob --client ops-c -o json",
            "quota remove --user ops-bob --yes",
            "quota remove --user ops-bob --client ops-c --yes",
        ] {
            note(&mut said, bootstrap, words);
        }
        said
    });
}
