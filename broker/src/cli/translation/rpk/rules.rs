//! The commands and flags of rpk, with their Barnabas equivalents. `docs/reference/cli.md` summarizes them.

use super::Rule::{Advise, Convert, Rename, Repeat, Switch};
use super::{CommandRule, FlagRule, values};

/// Commands whose equivalent takes other arguments or has another effect, with the advice for each.
pub(super) const REDIRECTS: &[(&[&str], &str)] = &[
    (
        &["topic add-partitions"],
        "use barnabas topic alter TOPIC --partitions N, where N is the new total",
    ),
    (
        &["security acl delete", "acl delete"],
        "use barnabas acl remove --user NAME --topic TOPIC; --dry-run lists the matching ACLs",
    ),
    (
        &["cluster config"],
        "use barnabas config get --all-brokers, or barnabas config set --all-brokers KEY=VALUE \
         with Kafka's config keys",
    ),
    (
        &["cluster maintenance"],
        "use barnabas cluster status --can-stop ID --wait before you stop a node; a clean shutdown \
         transfers its leadership",
    ),
    (&["cluster partitions"], "use barnabas cluster reassign, or barnabas topic describe TOPIC"),
    (
        &[
            "redpanda admin brokers decommission",
            "cluster brokers decommission",
            "cluster decommission",
        ],
        "use barnabas cluster drain ID, stop the node, and run barnabas cluster unregister ID",
    ),
    (
        &["group reset", "group reset-offsets"],
        "use barnabas group seek GROUP --to POSITION, where POSITION is start, end, an offset or a time",
    ),
    (
        &["config unset", "config delete"],
        "use barnabas config set --unset KEY with --topic, --broker, --all-brokers or --group",
    ),
    (&["cluster quotas"], "use barnabas quota list, barnabas quota set or barnabas quota remove"),
    (&["cluster self-test"], "use barnabas bench"),
    (&["debug bundle", "redpanda check"], "use barnabas doctor"),
    (
        &["redpanda start", "container start", "start"],
        "use barnabas server FILE to run a node, or barnabas dev for a temporary one",
    ),
    (
        &["profile set", "profile edit"],
        "edit the file that barnabas profile show names, or copy the profile with barnabas profile \
         create NEW --profile OLD -X KEY=VALUE",
    ),
];

/// Flags that are translated in every command that has no flag of that name.
pub(super) const COMMON_FLAGS: &[FlagRule] = &[
    (&["--brokers", "--broker-list"], Rename("-b")),
    (&["--config-opt"], Rename("-X")),
    (&["--tls-enabled"], Switch(&["--tls"])),
    (&["--tls-truststore"], Rename("--tls-ca")),
    (&["--no-confirm"], Switch(&["--yes"])),
    (&["--dry"], Switch(&["--dry-run"])),
    (&["--format"], Convert(values::output_format)),
    (
        &["--password"],
        Advise(
            "this command has no --password; to authenticate, pass --sasl-user and --sasl-password",
        ),
    ),
];

const TOPIC_FLAG: FlagRule = (&["-t", "--topic"], Convert(values::positional));

const PRODUCE_FLAGS: &[FlagRule] = &[
    TOPIC_FLAG,
    (&["--tombstone"], Switch(&["-Z"])),
    (&["--allow-auto-topic-creation"], Switch(&[])),
    (
        &["-f", "--format"],
        Advise(
            "use barnabas produce with --key-separator, --whole or --from-json instead of a format",
        ),
    ),
];

/// In rpk, `--password` is the password of the user that the command creates or updates.
const USER_FLAGS: &[FlagRule] = &[(
    &["-p", "--password", "--new-password"],
    Advise(
        "the new password cannot be passed on the command line, where other local users can see it; \
         enter it at the prompt, or provide it on stdin or with --password-file FILE. Pass your own \
         password with --sasl-password",
    ),
)];

/// In rpk, `--user` authenticates. Passing it on would apply the command to the administrator.
const ACL_USER_FLAG: FlagRule = (
    &["--user"],
    Advise(
        "use barnabas acl add or barnabas acl list, in which --user selects the principal and \
         --sasl-user authenticates",
    ),
);

const fn renamed(names: &'static [&'static str], target: &'static str) -> CommandRule {
    CommandRule { names, target, flags: &[] }
}

/// The first matching entry applies, so a longer name precedes its prefix.
pub(super) const COMMANDS: &[CommandRule] = &[
    CommandRule { names: &["topic produce", "produce"], target: "produce", flags: PRODUCE_FLAGS },
    CommandRule {
        names: &["topic consume"],
        target: "consume",
        flags: &[
            TOPIC_FLAG,
            (&["-o", "--offset"], Convert(values::consume_offset)),
            (&["-f", "--format"], Convert(values::record_format)),
            (&["--num"], Rename("--count")),
            (&["--partitions"], Rename("--partition")),
            (&["-r"], Switch(&["--regex"])),
            (&["--read-committed"], Switch(&[])),
        ],
    },
    CommandRule {
        names: &["consume"],
        target: "consume",
        flags: &[
            TOPIC_FLAG,
            (&["-o"], Convert(values::consume_offset)),
            (&["-c", "--num"], Rename("--count")),
            (&["-G"], Rename("--group")),
            (&["-J"], Switch(&["--output", "json"])),
            (&["--partitions"], Rename("--partition")),
            (&["-e", "-q", "--from-beginning", "--read-committed"], Switch(&[])),
        ],
    },
    CommandRule {
        names: &["topic create"],
        target: "topic create",
        flags: &[
            TOPIC_FLAG,
            (&["-c", "--topic-config"], Rename("--set")),
            (&["-d"], Switch(&["--dry-run"])),
        ],
    },
    CommandRule {
        names: &["topic alter-config"],
        target: "topic alter",
        flags: &[(&["-s"], Rename("--set")), (&["-d", "--delete"], Rename("--unset"))],
    },
    CommandRule {
        names: &["topic describe", "topic info", "topic describe-storage"],
        target: "topic describe",
        flags: &[
            TOPIC_FLAG,
            (&["-a", "-c", "-p", "-s"], Switch(&[])),
            (
                &["--print-all", "--print-configs", "--print-partitions", "--print-summary"],
                Switch(&[]),
            ),
        ],
    },
    CommandRule {
        names: &["topic list", "topic ls"],
        target: "topic list",
        flags: &[(&["-i"], Switch(&["--internal"]))],
    },
    CommandRule { names: &["topic delete"], target: "topic delete", flags: &[TOPIC_FLAG] },
    CommandRule {
        names: &["topic trim-prefix", "topic trim"],
        target: "topic trim",
        flags: &[
            (&["-o", "--offset"], Convert(values::trim_offset)),
            (&["-p", "--partitions"], Repeat("--partition")),
        ],
    },
    CommandRule {
        names: &["group seek"],
        target: "group seek",
        flags: &[
            (&["--topics"], Repeat("--topic")),
            (&["--to"], Convert(values::seek_position)),
            (&["--to-earliest"], Switch(&["--to", "start"])),
            (&["--to-latest"], Switch(&["--to", "end"])),
            (&["--allow-new-topics"], Switch(&[])),
        ],
    },
    renamed(&["group ls"], "group list"),
    CommandRule {
        names: &["cluster info", "cluster metadata", "redpanda admin brokers list"],
        target: "cluster status",
        flags: &[(&["-w"], Switch(&["--watch"]))],
    },
    CommandRule {
        names: &["cluster health"],
        target: "cluster status --check",
        flags: &[(&["-w"], Switch(&["--watch"]))],
    },
    renamed(&["cluster txn"], "txn"),
    CommandRule {
        names: &["security user create", "acl user create", "user create", "user add"],
        target: "user add",
        flags: USER_FLAGS,
    },
    CommandRule {
        names: &["security user update", "acl user update", "user update", "user password"],
        target: "user password",
        flags: USER_FLAGS,
    },
    renamed(&["security user delete", "acl user delete", "user delete"], "user remove"),
    renamed(&["security user ls", "user ls"], "user list"),
    renamed(&["security user", "acl user"], "user"),
    CommandRule {
        names: &["security acl create", "acl create"],
        target: "acl add",
        flags: &[
            ACL_USER_FLAG,
            (&["--allow-principal"], Repeat("--user")),
            (&["--allow-host"], Repeat("--host")),
            (&["--operation"], Repeat("--operation")),
            (&["--topic"], Repeat("--topic")),
            (&["--group"], Repeat("--group")),
            (&["--transactional-id"], Repeat("--transactional-id")),
            (&["--resource-pattern-type"], Convert(values::pattern_type)),
            (
                &["--deny-principal", "--deny-host"],
                Advise("use barnabas acl add --deny --user NAME, with --host for a host"),
            ),
        ],
    },
    CommandRule {
        names: &["security acl list", "security acl ls", "acl ls"],
        target: "acl list",
        flags: &[ACL_USER_FLAG],
    },
    CommandRule {
        names: &["profile create"],
        target: "profile create",
        flags: &[(&["-s", "--set"], Rename("-X")), (&["--from-profile"], Rename("--profile"))],
    },
    renamed(&["profile print", "profile current"], "profile show"),
    renamed(&["profile ls"], "profile list"),
    renamed(&["generate shell-completion"], "completions"),
    renamed(&["version"], "--version"),
];
