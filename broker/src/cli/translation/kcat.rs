//! Translates kcat's modes (`-C`, `-P`, `-G`, `-L` and `-Q`) and their options, as listed by `kcat -h` in version 1.7.

use super::{CONNECTION_FLAGS, Translation, words};

/// The letters of kcat's options that take a value.
const VALUE_OPTIONS: &str = "bcdfkmoprstzDFGHKX";

/// A kcat command line, split like `getopt` does.
#[derive(Default)]
struct KcatLine {
    /// Each option's letter and value. The value of a switch is empty.
    options: Vec<(char, String)>,
    /// Topics for `-G`, or files for `-P`.
    operands: Vec<String>,
    /// Long options, which kcat lacks and which are passed on.
    long_options: Vec<String>,
}

/// Returns `None` if the arguments have neither a mode nor a topic.
pub(super) fn translate(arguments: &[String]) -> Option<Translation> {
    let line = KcatLine::parse(arguments)?;
    let topic = line.value('t');
    let mode =
        line.options.iter().map(|(letter, _)| *letter).rfind(|letter| "CPLQ".contains(*letter));
    let command = match (mode, topic) {
        _ if line.has('G') => line.consume(),
        (Some('L'), None) => line.options(words(&["topic", "list"]), metadata_option),
        (Some('L'), Some(topic)) => {
            line.options(words(&["topic", "describe", topic]), metadata_option)
        }
        (Some('Q'), _) => {
            Err("use barnabas topic offsets TOPIC --at TIME to find offsets by time".to_owned())
        }
        (Some(_), None) => Err("-C and -P require a topic; pass -t TOPIC".to_owned()),
        (Some('P'), Some(topic)) => line.produce(topic),
        (Some(_), Some(_)) => line.consume(),
        // kcat guesses the mode from stdin, which could make a script write to a topic that it meant to read.
        (None, Some(topic)) => Err(format!(
            "use barnabas consume {topic} (or -C) to read the topic, or barnabas produce {topic} \
             (or -P) to write to it"
        )),
        (None, None) => return None,
    };
    Some(command)
}

impl KcatLine {
    /// Returns `None` if a value is missing.
    fn parse(arguments: &[String]) -> Option<Self> {
        let mut line = Self::default();
        let mut rest = arguments.iter();
        while let Some(word) = rest.next() {
            if word.starts_with("--") {
                line.long_options.push(word.clone());
                if CONNECTION_FLAGS.contains(&word.as_str()) {
                    line.long_options.push(rest.next()?.clone());
                }
                continue;
            }
            let Some(letters) = word.strip_prefix('-') else {
                line.operands.push(word.clone());
                continue;
            };
            let mut letters = letters.chars();
            while let Some(letter) = letters.next() {
                if !VALUE_OPTIONS.contains(letter) {
                    line.options.push((letter, String::new()));
                    continue;
                }
                let value = if letters.as_str().is_empty() {
                    rest.next()?.as_str()
                } else {
                    letters.as_str()
                };
                line.options.push((letter, value.to_owned()));
                break;
            }
        }
        Some(line)
    }

    fn value(&self, wanted: char) -> Option<&str> {
        let found = self.options.iter().rev().find(|(letter, _)| *letter == wanted);
        found.map(|(_, value)| value.as_str())
    }

    fn has(&self, letter: char) -> bool {
        self.value(letter).is_some()
    }

    /// Appends the options to `command`. `of_mode` translates those that depend on the mode.
    fn options(
        &self,
        mut command: Vec<String>,
        of_mode: impl Fn(char, &str) -> Option<Translation>,
    ) -> Translation {
        let name = command.first().cloned().unwrap_or_default();
        for (letter, value) in &self.options {
            let translated = match letter {
                'b' | 'F' | 'X' => vec![format!("-{letter}"), value.clone()],
                // The mode and topic are already in the command, and the others only affect kcat's own diagnostics.
                'C' | 'P' | 'L' | 't' | 'q' | 'u' | 'v' | 'm' => continue,
                _ => of_mode(*letter, value).ok_or_else(|| {
                    format!("kcat's -{letter} has no equivalent; see barnabas {name} --help")
                })??,
            };
            command.extend(translated);
        }
        command.extend(self.long_options.iter().cloned());
        Ok(command)
    }

    fn consume(&self) -> Translation {
        let mut command = words(&["consume"]);
        command.extend(self.value('t').map(str::to_owned));
        command.extend(self.operands.iter().cloned());
        let offsets = || self.options.iter().filter(|(letter, _)| *letter == 'o');
        let has_end = offsets().any(|(_, value)| value.starts_with("e@"));
        // Without a committed offset, librdkafka starts a group at the end.
        let has_start = offsets().any(|(_, value)| value != "stored" && !value.starts_with("e@"));
        let defaults_to_end = self.has('G') && !has_start;
        if defaults_to_end {
            command.extend(words(&["--from", "end"]));
        }
        let starts_at_end = defaults_to_end || offsets().any(|(_, value)| value == "end");
        match (has_end, self.has('e')) {
            (false, false) => command.push("--follow".to_owned()),
            (false, true) if starts_at_end => command.extend(words(&["--until", "end"])),
            _ => {}
        }
        self.options(command, |letter, value| {
            Some(Ok(match (letter, value) {
                ('o', "stored") if self.has('G') => Vec::new(),
                ('o', _) => return Some(offset(value)),
                ('e', _) | ('p', "-1") => Vec::new(),
                ('K', _) if self.has('f') || self.has('J') => Vec::new(),
                ('K', _) => words(&["--format", &format!("%k{}%s\\n", value.replace('%', "%%"))]),
                ('f', _) => words(&["--format", value]),
                ('G', _) => words(&["--group", value]),
                ('p', _) => words(&["--partition", value]),
                ('c', _) => words(&["--count", value]),
                ('r', _) => words(&["--registry", value]),
                ('J', _) => words(&["--output", "json"]),
                _ => return None,
            }))
        })
    }

    fn produce(&self, topic: &str) -> Translation {
        let mut command = words(&["produce", topic]);
        command.extend(self.operands.iter().cloned());
        if !self.operands.is_empty() && !self.has('l') {
            command.push("--whole".to_owned());
        }
        self.options(command, |letter, value| {
            Some(Ok(match (letter, value) {
                ('l', _) | ('p', "-1") => Vec::new(),
                ('K', "\\t") => words(&["-K", "\t"]),
                // kcat decodes other escapes too, which `produce` would take literally.
                ('K', _) if value.contains('\\') => return None,
                ('p' | 'k' | 'K' | 'H' | 'z', _) => vec![format!("-{letter}={value}")],
                ('Z', _) => words(&["-Z"]),
                _ => return None,
            }))
        })
    }
}

fn metadata_option(letter: char, _value: &str) -> Option<Translation> {
    (letter == 'J').then(|| Ok(words(&["--json"])))
}

/// Translates the value of kcat's `-o`.
pub(super) fn offset(value: &str) -> Translation {
    match value.split_once('@') {
        Some(("s", ms)) => Ok(words(&["--from", &format!("@{ms}")])),
        Some(("e", ms)) => Ok(words(&["--until", &format!("@{ms}")])),
        _ if value == "stored" => {
            Err("use barnabas consume TOPIC --group GROUP to resume at committed offsets"
                .to_owned())
        }
        _ => Ok(words(&["--from", value])),
    }
}
