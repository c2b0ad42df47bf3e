//! Rejects statements that bind or assign several values at once, although they could be separate statements.
//!
//! A tuple is permitted if a later value depends on an earlier target, as in a swap. An assignment is also permitted if
//! a later value can leave it early, because separate statements would then have changed the earlier targets.

use super::lexer::{Token, starts_with, tokenize};
use super::{assert_no_offenders, sources};

const EARLY_EXITS: [&str; 5] = ["?", "await", "return", "break", "continue"];

/// Consumes a tuple and returns its elements. Commas between generic arguments or closure parameters also separate
/// elements, which can only make the check more lenient.
fn parse_tuple<'a>(rest: &mut &'a [Token<'a>]) -> Option<Vec<&'a [Token<'a>]>> {
    let tokens = starts_with(rest, &["("]).then_some(*rest)?;
    let mut elements = Vec::new();
    let mut depth = 0;
    let mut start = 1;
    for (index, token) in tokens.iter().enumerate() {
        match token.text {
            "," | ")" if depth == 1 => {
                elements.extend((start < index).then(|| &tokens[start..index]));
                start = index + 1;
                if token.text == ")" {
                    *rest = &tokens[start..];
                    return Some(elements);
                }
            }
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Returns the words that may name a variable, including the arguments in format strings.
fn variables<'a>(tokens: &[Token<'a>]) -> Vec<&'a str> {
    let mut names = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let is_member = match &tokens[..index] {
            [.., first, second] if first.text == "." && second.text == "." => false,
            before => before.last().is_some_and(|it| matches!(it.text, "." | "::")),
        };
        if !token.is_word() {
            let arguments = token.text.split('{').skip(1).filter_map(|it| it.split('}').next());
            names.extend(
                arguments.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_')),
            );
        } else if !is_member && !matches!(token.text, "mut" | "ref" | "_") {
            names.push(token.text);
        }
    }
    names
}

/// Returns whether `rest` starts with a tuple of targets, `=` and a tuple of independent values.
fn is_separable<'a>(mut rest: &'a [Token<'a>], is_let: bool) -> bool {
    let Some(targets) = parse_tuple(&mut rest) else { return false };
    if is_let && starts_with(rest, &[":"]) {
        rest = &rest[1..];
        parse_tuple(&mut rest);
    }
    if !starts_with(rest, &["="]) {
        return false;
    }
    rest = &rest[1..];
    let Some(values) = parse_tuple(&mut rest) else { return false };
    let ends: &[&str] = if is_let { &[";"] } else { &[";", ",", "}", ")"] };
    let is_dependent = |(index, value): (usize, &&[Token<'_>])| {
        let used = variables(value);
        let mut bound = targets.iter().take(index).flat_map(|target| variables(target));
        bound.any(|name| used.contains(&name))
            || !is_let && value.iter().any(|token| EARLY_EXITS.contains(&token.text))
    };
    targets.len() > 1
        && values.len() > 1
        && ends.iter().any(|end| starts_with(rest, &[end]))
        && !values.iter().enumerate().skip(1).any(is_dependent)
}

/// Returns the lines of the statements that must be split.
fn separable_lines(source: &str) -> Vec<usize> {
    let tokens = tokenize(source);
    let starts = (1..tokens.len()).filter(|index| match tokens[index - 1].text {
        "let" => is_separable(&tokens[*index..], true),
        ";" | "{" | "}" | ">" | "|" | "]" => is_separable(&tokens[*index..], false),
        _ => false,
    });
    starts.map(|index| tokens[index].line).collect()
}

#[test]
fn no_statement_binds_independent_values() {
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        offenders.extend(separable_lines(text).iter().map(|line| format!("{path}:{line}")));
    }
    assert_no_offenders("write a separate statement for each value of these tuples", &offenders);
}

#[test]
fn only_tuples_of_independent_values_are_rejected() {
    for (statement, is_rejected) in [
        ("let (a, mut b) = (f(x, y), &mut z);", true),
        ("let (a, b): (u8, Map<K, V>) = (a, x.a,);", true),
        ("let ([a, b], c) = (x?, y?);", true),
        ("(self.a, self.b) = (x?, y);", true),
        ("match x { 0 => (a, b) = (1, 2), }", true),
        ("f(|| (a, b) = (1, 2));", true),
        ("let (a, b) = (b, a);", false),
        ("let (a, b) = (x, 0..a);", false),
        ("let (a, b) = (x, format!(\"{a:?}\"));", false),
        ("(self.a, self.b) = (x, self.next());", false),
        ("(a, b) = (x, y?);", false),
        ("let (a, b) = (x, y).into();", false),
        ("let (a, b) = (pair);", false),
        ("let (Some(a), Some(b)) = (x, y) else { return };", false),
        ("if let (0, b) = (x, y) {}", false),
        ("(a, b) == (x, y)", false),
    ] {
        let lines = separable_lines(&format!("{{\n{statement} }}"));
        assert_eq!(lines, Vec::from_iter(is_rejected.then_some(2)), "{statement}");
    }
}
