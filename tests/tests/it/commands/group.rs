//! `barnabas group`.

use std::process::Command;

use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::process::Process;
use tests::tool::{kcat, kcat_command};

use super::{ask, ask_until, note};
use crate::against::both;

#[test]
fn a_group_is_moved_while_nobody_is_in_it() {
    both(|bootstrap| {
        let mut said = String::new();
        note(&mut said, bootstrap, "topic create commands-read -p 2 -r 1");
        let _ = kcat(bootstrap, "-P -t commands-read -p 0", "1\n2\n3\n4\n");
        let _ = kcat(bootstrap, "-P -t commands-read -p 1", "5\n6\n");
        for words in [
            "group describe commands-g",
            "group lag commands-g",
            "group seek commands-g --to start",
            // The group does not have to exist.
            "group seek commands-g --to start --topic commands-read --dry-run",
            "group seek commands-g --to start --topic commands-read --yes",
            "group seek commands-g --to 3 --topic commands-read:0 --yes",
            "group seek commands-g --to 30 --yes",
            "group seek commands-g --to +1 --yes",
            "group seek commands-g --to -1h --topic commands-read:1,2 --yes",
            "group lag commands-g",
            "group lag commands-g -o json",
            "group describe commands-g",
        ] {
            note(&mut said, bootstrap, words);
        }
        let listed = ask(bootstrap, "group list").ok();
        let line = listed.lines().find(|line| line.starts_with("commands-g ")).unwrap();
        said += &Vec::from_iter(line.split_whitespace()).join(" ");
        note(&mut said, bootstrap, "group delete commands-g --yes");
        note(&mut said, bootstrap, "group delete commands-g --yes");
        said
    });
}

#[test]
fn a_group_with_members_names_them_and_stays_where_it_is() {
    both(|bootstrap| {
        let _ = ask(bootstrap, "topic create commands-busy -p 1 -r 1").ok();
        let mut member =
            Process::start("kcat", &mut kcat_command(bootstrap, "-G commands-busy commands-busy"));
        let _ = ask_until(bootstrap, "group describe commands-busy", "commands-busy:0");
        let mut said = String::new();
        note(&mut said, bootstrap, "group seek commands-busy --to end --topic commands-busy --yes");
        note(&mut said, bootstrap, "group delete commands-busy --yes");
        let _ = member.terminate();
        let _ = ask_until(bootstrap, "group describe commands-busy", "Empty");
        assert!(
            ask(bootstrap, "group seek commands-busy --to end --topic commands-busy --yes").success
        );
        said
    });
}

#[test]
fn who_watches_sees_it_go_on_after_a_restart() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let _ = kcat(&bootstrap, "-P -t letters", "1\n");
    let _ = ask(&bootstrap, "consume letters --group castle").ok();
    let mut watch = Command::new(barnabas_binary());
    watch.args(["group", "lag", "castle", "--watch", "-o", "json", "-b", &bootstrap]);
    let watch = Process::start("barnabas", &mut watch);
    let _ = watch.wait_for_line(r#""lag":0"#);
    broker.stop();
    let _ = watch.wait_for_line("waiting: ");
    let broker = node.start();
    let _ = kcat(&bootstrap, "-P -t letters", "2\n");
    let _ = watch.wait_for_line(r#""lag":1"#);
    broker.stop();
}
