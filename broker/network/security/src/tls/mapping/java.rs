//! Java's syntax for replacements in regular expressions.

use fancy_regex::{Captures, Regex};

/// Escapes references to groups that do not exist, so that they are kept literally.
///
/// Kafka computes the positions in the original text, so a second backslash is inserted too early and makes the
/// replacement invalid. This function reproduces that bug.
pub(super) fn escape_unknown_groups(replacement: &str, groups: usize) -> String {
    let mut escaped = replacement.to_owned();
    if groups == 0 {
        return escaped;
    }
    let mut from = 0;
    while let Some(at) = replacement.get(from..).and_then(|rest| rest.find('$')) {
        let dollar = from + at;
        let digits: String = replacement
            .get(dollar + 1..)
            .unwrap_or_default()
            .chars()
            .take_while(char::is_ascii_digit)
            .collect();
        from = dollar + 1 + digits.len();
        let Ok(mut group) = digits.parse::<usize>() else { continue };
        while group > groups && group >= 10 {
            group /= 10;
        }
        if !digits.starts_with('0') && group > groups && escaped.is_char_boundary(dollar) {
            escaped.insert(dollar, '\\');
        }
    }
    escaped
}

/// Appends the replacement like `Matcher.appendReplacement`. `$1` is a group, using as many digits as form a valid
/// group number. `${name}` is a named group, and a backslash escapes the next character.
pub(super) fn replace(
    replacement: &str,
    expression: &Regex,
    found: &Captures<'_, str>,
    out: &mut String,
) -> Result<(), &'static str> {
    let text = |at: usize| found.get(at).map_or("", |group| group.as_str());
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.push(chars.next().ok_or("it ends with an unescaped \\")?),
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
                if !expression.capture_names().flatten().any(|known| known == name) {
                    return Err("it refers to a group that the expression does not have");
                }
                out.push_str(found.name(&name).map_or("", |group| group.as_str()));
            }
            '$' => {
                let digit = |c: char| c.to_digit(10).map(|digit| digit as usize);
                let first = chars.next().and_then(digit);
                let mut group = first.ok_or("expected a group number after $")?;
                if group >= found.len() {
                    return Err("it refers to a group that the expression does not have");
                }
                while let Some(next) = chars.peek().copied().and_then(digit) {
                    if group * 10 + next >= found.len() {
                        break;
                    }
                    group = group * 10 + next;
                    chars.next();
                }
                out.push_str(text(group));
            }
            c => out.push(c),
        }
    }
    Ok(())
}
