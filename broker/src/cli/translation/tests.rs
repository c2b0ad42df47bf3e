//! Tests the translation of rpk and kcat command lines.

use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::cli::Cli;

fn split(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// Each pair is a foreign command line and its translation.
const TRANSLATIONS: &[(&str, &str)] = &[
    ("topic produce t -k a --brokers h:1", "produce t -k a -b h:1"),
    ("topic consume t", "consume t --follow --output json"),
    ("topic consume t -o :end -f %d,%v", "consume t --until end --format %T,%v"),
    ("topic consume t -o 2:5 --num=1", "consume t --from 2 --until 5 --count 1 --output json"),
    ("consume t -o beginning -e", "consume t --from beginning"),
    ("consume -t t -o -5 -o json", "consume t --from -5 --output json"),
    ("consume t -c 1 --sasl-password -e", "consume t --count 1 --sasl-password -e"),
    ("consume t -f %s", "consume t --format %s"),
    ("-X brokers=h:1 cluster info", "cluster status -X brokers=h:1"),
    ("-b h:1 topic delete -y -- t", "topic delete -y -b h:1 -- t"),
    ("--user a quota remove --user b", "quota remove --user b --sasl-user a"),
    ("--user=a acl list", "acl list --sasl-user=a"),
    ("cluster health --format json", "cluster status --check --output json"),
    ("topic create t -c a=b -r 1", "topic create t --set a=b -r 1"),
    ("topic alter-config t --set a=b -d c", "topic alter t --set a=b --unset c"),
    (
        "topic trim-prefix t -o @1622505600 -p 0,1 --no-confirm",
        "topic trim t --before @1622505600000 --partition 0 --partition 1 --yes",
    ),
    ("group seek g --to start --topics a,b", "group seek g --to start --topic a --topic b"),
    ("security user create bob --user admin", "user add bob --user admin"),
    ("security user list", "user list"),
    (
        "security acl create --allow-principal a --operation read,write --topic t",
        "acl add --user a --operation read --operation write --topic t",
    ),
    ("profile create p --set brokers=h:1", "profile create p -X brokers=h:1"),
    ("-L -b h:1", "topic list -b h:1"),
    ("-b h:1 -LJ -t t --user a", "topic describe t -b h:1 --json --user a"),
    ("-C -t t -o-3 -c1", "consume t --follow --from -3 --count 1"),
    ("-Ceq -t t -o end", "consume t --until end --from end"),
    ("-C -t t -o s@1 -o e@2 -K:", "consume t --from @1 --until @2 --format %k:%s\\n"),
    ("-G g t", "consume t --from end --follow --group g"),
    ("-P -t t -p -1 -K: -l f", "produce t f -K=:"),
    ("-P -t t f", "produce t f --whole"),
];

#[test]
fn translations_are_valid_commands() {
    let root = Cli::command();
    for (foreign, native) in TRANSLATIONS {
        assert_eq!(translate(&root, &split(foreign)), Some(Ok(split(native))), "{foreign}");
        Cli::try_parse_from(split(&format!("barnabas {native}"))).unwrap();
    }
}

#[test]
fn ambiguous_lines_get_advice() {
    let root = Cli::command();
    for (foreign, advice) in [
        ("-b h:1 -t t", "barnabas consume t"),
        ("-P -t t -D ;", "-D has no equivalent"),
        ("topic add-partitions t --num 2", "the new total"),
        ("topic consume t -o +2", "--from and --until"),
        ("topic consume t -f %v{hex}", "has no equivalent"),
        ("group seek g --to 1622505600 --topics t", "@MILLISECONDS"),
        ("user add bob --password hunter2", "--password-file"),
        ("security acl create --user admin --allow-principal a", "--sasl-user authenticates"),
        ("security acl create --allow-principal a --deny-principal b", "--deny"),
        ("quota list --user admin --password hunter2", "--sasl-password"),
    ] {
        let message = translate(&root, &split(foreign)).unwrap().unwrap_err();
        assert!(message.contains(advice) && !message.contains("hunter2"), "{foreign}: {message}");
    }
}

#[test]
fn other_lines_are_left_to_the_parser() {
    let root = Cli::command();
    for line in ["--help", "-b h:1", "topic lsit", "cluster reassign --brokers h:1", "-b"] {
        assert_eq!(translate(&root, &split(line)), None, "{line}");
    }
    assert!(!has_kcat_format(&split("consume t -f --format=%v")));
}

#[test]
fn displayed_command_has_no_secrets() {
    let line = split("consume t --password a -Xpass=b --sasl-password=c --format %v");
    assert_eq!(display(&line), "consume t --password ... -X ... --sasl-password ... --format '%v'");
}
