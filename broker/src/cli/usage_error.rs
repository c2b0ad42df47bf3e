//! Reports an invalid command line, with a hint if it is in the style of another tool, such as rpk or kcat.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};

use super::output::print_stderr;

/// The first words of a command that does not exist, and the command to use instead.
const EQUIVALENTS: [(&str, &str); 18] = [
    ("-C", "consume TOPIC [--follow]"),
    ("-G", "consume TOPIC --group GROUP --follow"),
    ("-L", "topic list"),
    ("-P", "produce TOPIC"),
    ("cluster config", "config get --all-brokers"),
    ("cluster decommission", "cluster drain ID"),
    ("cluster health", "cluster status --check"),
    ("cluster info", "cluster status"),
    ("config unset", "config set --unset KEY"),
    ("group reset", "group seek GROUP --to POSITION"),
    ("log dump", "storage dump FILE"),
    ("log verify", "storage verify DIR"),
    ("security acl", "acl"),
    ("security user", "user"),
    ("topic add-partitions", "topic alter TOPIC --partitions NEW_TOTAL"),
    ("topic alter-config", "config set --topic TOPIC KEY=VALUE"),
    ("topic consume", "consume TOPIC --follow"),
    ("topic produce", "produce TOPIC"),
];

/// The verbs of other tools, and ours.
const VERBS: [(&[&str], &[&str]); 5] = [
    (&["add", "create", "new"], &["create", "register", "set"]),
    (&["delete", "remove", "rm"], &["delete", "expire"]),
    (&["describe", "get", "info", "show"], &["describe", "get", "status", "info", "list"]),
    (&["alter", "edit", "set", "update"], &["alter", "set", "password"]),
    (&["list", "ls"], &["list", "get"]),
];

/// The first words of a command, an option that it lacks, and the advice.
const OPTIONS: [(&str, &str, &str); 18] = [
    (
        "acl",
        "--user-principal",
        "use --principal for the user of an ACL, or --token-owner for the owner of delegation tokens",
    ),
    ("cluster reassign", "--drain", "use barnabas cluster drain ID"),
    ("cluster drain", "--wait", "this command waits by default"),
    ("cluster reassign", "--wait", "this command waits by default"),
    ("cluster scrub", "--wait", "this command waits by default"),
    ("cluster unregister", "--yes", "this command does not prompt"),
    ("consume", "--grep", "use --search TEXT"),
    ("consume", "-o", "use --from POSITION for an offset, or --json or --hex for a format"),
    ("debug-bundle", "-o", "pass the file as an argument"),
    ("export", "-o", "redirect the output to a file"),
    ("produce", "--format", "use -K SEPARATOR or --from-json"),
    ("quota", "--user-defaults", "use --principal-defaults"),
    ("topic alter", "--config", "use barnabas config set --topic TOPIC KEY=VALUE"),
    ("topic alter", "--set", "use barnabas config set --topic TOPIC KEY=VALUE"),
    ("topic alter", "--unset", "use barnabas config set --topic TOPIC --unset KEY"),
    ("", "--format", "use --json"),
    ("", "--output", "use --json"),
    ("", "-o", "use --json"),
];

/// Prints the parser's message, which can also be the help or the version, and exits. `words` starts with the program.
pub(super) fn exit(error: &clap::Error, words: &[OsString], root: &Command) -> ! {
    // There is nowhere to report a failure to print.
    let _ = error.print();
    let arguments: Vec<_> =
        words.iter().skip(1).map(|word| word.to_string_lossy().into()).collect();
    if error.use_stderr() {
        let command =
            equivalent(&arguments).map(str::to_owned).or_else(|| with_our_verb(root, &arguments));
        if let Some(command) = command {
            print_stderr(&format!("use barnabas {command}; add --help to list its options"));
        } else if let Some(advice) = option_advice(error, &arguments.join(" ")) {
            print_stderr(advice);
        }
    }
    std::process::exit(error.exit_code())
}

/// Returns the command to use if the arguments name a resource and a synonym of one of its verbs.
fn with_our_verb(root: &Command, arguments: &[String]) -> Option<String> {
    let [noun, verb, ..] = arguments else { return None };
    let resource = root.find_subcommand(noun).filter(|it| it.find_subcommand(verb).is_none())?;
    let (_, ours) = VERBS.iter().find(|(synonyms, _)| synonyms.contains(&verb.as_str()))?;
    let verb = ours.iter().find(|verb| resource.find_subcommand(verb).is_some())?;
    Some(format!("{noun} {verb}"))
}

fn option_advice(error: &clap::Error, line: &str) -> Option<&'static str> {
    let option = error.get(ContextKind::InvalidArg)?.to_string();
    if error.kind() == ErrorKind::MissingRequiredArgument && option.contains("--principal") {
        return line
            .contains("--user")
            .then_some("--user is your login; select the subject with --principal");
    }
    let mut rules = OPTIONS.iter().filter(|_| error.kind() == ErrorKind::UnknownArgument);
    rules.find(|(command, name, _)| line.starts_with(command) && option == *name).map(|rule| rule.2)
}

/// Returns the command to use if the arguments resemble a command of another tool.
fn equivalent(arguments: &[String]) -> Option<&'static str> {
    // kcat has no commands. Its mode is an option, which can follow the connection options.
    let is_kcat = arguments.first()?.starts_with('-');
    let line = arguments.join(" ");
    let is_used = |foreign: &str| match is_kcat {
        true => arguments.iter().any(|argument| argument.starts_with(foreign)),
        false => line.starts_with(foreign),
    };
    EQUIVALENTS.iter().find(|(foreign, _)| is_used(foreign)).map(|(_, command)| *command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_of_other_tools_have_an_equivalent() {
        for (line, expected) in [
            ("topic consume t -o :end", Some("consume TOPIC --follow")),
            ("-b h:1 -Pq -t t", Some("produce TOPIC")),
            ("security user create bob", Some("user")),
            ("topic lsit", None),
            ("-b h:1", None),
            ("consume t -C", None),
        ] {
            let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(equivalent(&arguments), expected, "{line}");
        }
    }
}
