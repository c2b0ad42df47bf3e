//! Translates rpk's command names and flags, and foreign flags in a Barnabas command, with the tables in `rules`.

mod rules;
mod values;

use clap::{Arg, Command};

use self::rules::{COMMANDS, COMMON_FLAGS, REDIRECTS};
use super::{Translation, split_flag, words};

/// The translation of a flag.
#[derive(Clone, Copy)]
enum Rule {
    /// The flag takes no value and is replaced by these words.
    Switch(&'static [&'static str]),
    /// The flag takes a value and has this name in Barnabas.
    Rename(&'static str),
    /// Like `Rename`, with one flag for each comma-separated value.
    Repeat(&'static str),
    /// The flag takes a value, from which this function builds the replacement.
    Convert(fn(&str) -> Translation),
    /// The flag has no safe translation, and this is the advice.
    Advise(&'static str),
}

/// The spellings of a flag, and their translation.
type FlagRule = (&'static [&'static str], Rule);

/// The translation of a command.
struct CommandRule {
    /// The spellings of the command, with spaces between words.
    names: &'static [&'static str],
    /// The Barnabas command.
    target: &'static str,
    flags: &'static [FlagRule],
}

/// Returns the arguments after the command `name`, or `None` if they start with another command.
fn strip_command<'a>(arguments: &'a [String], name: &str) -> Option<&'a [String]> {
    name.split(' ').try_fold(arguments, |rest, word| match rest.split_first() {
        Some((first, rest)) if first == word => Some(rest),
        _ => None,
    })
}

/// Translates a command line. Arguments that no rule matches are returned unchanged.
pub(super) fn translate(root: &Command, arguments: &[String]) -> Translation {
    let strip = |names: &[&str]| names.iter().find_map(|name| strip_command(arguments, name));
    if let Some((_, advice)) = REDIRECTS.iter().find(|(names, _)| strip(names).is_some()) {
        return Err((*advice).to_owned());
    }
    let matched = COMMANDS.iter().find_map(|rule| Some((rule, strip(rule.names)?)));
    let (renamed, rules) = match matched {
        Some((rule, rest)) => {
            let target: Vec<&str> = rule.target.split(' ').collect();
            ([words(&target), rest.to_vec()].concat(), rule.flags)
        }
        None => (arguments.to_vec(), &[][..]),
    };
    let mut command = root;
    for word in &renamed {
        let Some(subcommand) = command.find_subcommand(word) else { break };
        command = subcommand;
    }
    let mut translated = translate_flags(command, rules, &renamed)?;
    if strip(&["topic consume"]).is_some() {
        values::add_consume_defaults(&mut translated);
    }
    Ok(translated)
}

fn translate_flags(command: &Command, rules: &[FlagRule], arguments: &[String]) -> Translation {
    let mut translated = Vec::new();
    let mut rest = arguments.iter();
    while let Some(word) = rest.next() {
        if word == "--" {
            translated.extend([word].into_iter().chain(rest).cloned());
            break;
        }
        let (flag, attached) = split_flag(word);
        let find = |rules: &[FlagRule]| {
            rules.iter().find(|(names, _)| names.contains(&flag)).map(|(_, rule)| *rule)
        };
        let native = command.get_arguments().find(|arg| is_named(arg, flag));
        let rule = find(rules).or_else(|| find(COMMON_FLAGS).filter(|_| native.is_none()));
        let mut value = || {
            let value = attached.or_else(|| rest.next().map(String::as_str));
            value.ok_or_else(|| format!("{flag} requires a value"))
        };
        match rule {
            Some(Rule::Switch(replacement)) if attached.is_none() => {
                translated.extend(words(replacement));
            }
            Some(Rule::Rename(name)) => translated.extend(words(&[name, value()?])),
            Some(Rule::Repeat(name)) => {
                translated.extend(value()?.split(',').flat_map(|item| words(&[name, item])));
            }
            Some(Rule::Convert(convert)) => translated.extend(convert(value()?)?),
            Some(Rule::Advise(advice)) => return Err(advice.to_owned()),
            Some(Rule::Switch(_)) | None => {
                translated.push(word.clone());
                // A value may look like a flag.
                if attached.is_none() && native.is_some_and(|arg| arg.get_action().takes_values()) {
                    translated.extend(rest.next().cloned());
                }
            }
        }
    }
    Ok(translated)
}

fn is_named(arg: &Arg, flag: &str) -> bool {
    match flag.strip_prefix("--") {
        Some(long) => {
            arg.get_long() == Some(long)
                || arg.get_all_aliases().is_some_and(|aliases| aliases.contains(&long))
        }
        None => arg.get_short().is_some_and(|short| flag == format!("-{short}")),
    }
}
