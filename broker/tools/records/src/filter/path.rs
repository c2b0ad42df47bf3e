//! Finds the values at several paths in one pass over JSON text, without building a tree.
//!
//! Only the objects and arrays on a path are entered. `serde_json` validates and skips all other values. It cannot do the
//! whole search, because it either enters a value or returns its text, and one path may end where another continues.

use std::borrow::Cow;

use serde::Deserialize as _;
use serde_json::value::RawValue;

use super::unquoted;

/// The maximum number of steps in a path, which bounds the recursion.
pub(super) const PATH_STEPS_MAX: usize = 16;

/// The steps from a JSON value to one of its descendants. A number selects an array element or an object member.
#[derive(Clone, Debug, Default)]
pub(super) struct FieldPath {
    pub(super) names: Vec<String>,
    indexes: Vec<Option<usize>>,
}

/// The value at the longest prefix of a path that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found<'a> {
    /// The number of steps in that prefix.
    pub(super) depth: usize,
    pub(super) json: &'a str,
}

impl FieldPath {
    pub(super) fn new(names: Vec<String>) -> Self {
        Self { indexes: names.iter().map(|name| name.parse().ok()).collect(), names }
    }
}

/// Returns one result for each path. The last of several members with one name counts, and invalid JSON has no members.
pub(super) fn find<'a>(json: &'a str, paths: &[&FieldPath]) -> Vec<Found<'a>> {
    let root = Found { depth: 0, json };
    let mut search = Search { rest: json, found: vec![root; paths.len()] };
    let numbered: Vec<_> = paths.iter().copied().enumerate().collect();
    if search.value(&numbered, 0).is_none() {
        search.found.fill(root);
    }
    search.found
}

/// A path, with the index of its result.
type NumberedPath<'a> = (usize, &'a FieldPath);

/// The methods return `None` if the text is invalid.
struct Search<'a> {
    rest: &'a str,
    found: Vec<Found<'a>>,
}

impl<'a> Search<'a> {
    /// Reads the value to which the first `depth` steps of `paths` lead.
    fn value(&mut self, paths: &[NumberedPath<'_>], depth: usize) -> Option<()> {
        self.skip_whitespace();
        let start = self.rest;
        for (index, _) in paths {
            self.found.get_mut(*index)?.depth = depth;
        }
        let continues = paths.iter().any(|(_, path)| path.names.len() > depth);
        if continues && self.take('{') {
            self.children(paths, depth, '}')?;
        } else if continues && self.take('[') {
            self.children(paths, depth, ']')?;
        } else {
            self.skip_value()?;
        }
        for (index, _) in paths {
            let found = self.found.get_mut(*index)?;
            if found.depth == depth {
                found.json = start.get(..start.len() - self.rest.len())?;
            }
        }
        Some(())
    }

    /// Reads the rest of an object or an array, including the bracket `end`.
    fn children(&mut self, paths: &[NumberedPath<'_>], depth: usize, end: char) -> Option<()> {
        let mut selected = Vec::new();
        let mut position = 0;
        while !self.take(end) {
            if position > 0 && !self.take(',') {
                return None;
            }
            let name = if end == '}' { Some(self.member_name()?) } else { None };
            selected.clear();
            selected.extend(paths.iter().filter(|(_, path)| match &name {
                Some(name) => path.names.get(depth).is_some_and(|step| step == name),
                None => path.indexes.get(depth) == Some(&Some(position)),
            }));
            self.value(&selected, depth + 1)?;
            position += 1;
        }
        Some(())
    }

    /// Reads a name and its colon.
    fn member_name(&mut self) -> Option<Cow<'a, str>> {
        self.skip_whitespace();
        let quoted = self.skip_value()?;
        let content = quoted.strip_prefix('"')?.strip_suffix('"')?;
        let name = if content.contains('\\') { unquoted(quoted) } else { content.into() };
        self.take(':').then_some(name)
    }

    /// Returns the text of the value that starts at the next byte.
    fn skip_value(&mut self) -> Option<&'a str> {
        let mut parser = serde_json::Deserializer::from_str(self.rest);
        let text = <&RawValue>::deserialize(&mut parser).ok()?.get();
        self.rest = self.rest.get(text.len()..)?;
        Some(text)
    }

    /// Reads `token` if it is next, and returns whether it was.
    fn take(&mut self, token: char) -> bool {
        self.skip_whitespace();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn skip_whitespace(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn find_all<'a>(json: &'a str, paths: &[String]) -> Vec<Found<'a>> {
        let parse = |path: &String| FieldPath::new(path.split('.').map(str::to_owned).collect());
        let paths: Vec<_> = paths.iter().map(parse).collect();
        find(json, &Vec::from_iter(&paths))
    }

    /// Generates JSON with repeated and escaped names.
    fn json() -> impl Strategy<Value = String> {
        r#" ?(1|null|"a\]"|-0\.5) ?"#.prop_recursive(4, 40, 4, |inner| {
            let member = (r#" ?"(a|b|0|\\u0061)" ?:"#, inner.clone());
            let member = member.prop_map(|(name, value)| name + &value);
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(|it| format!("[{} ]", it.join(","))),
                prop::collection::vec(member, 0..4).prop_map(|it| format!("{{{}}}", it.join(","))),
            ]
        })
    }

    proptest! {
        #[test]
        fn agrees_with_a_parsed_tree(
            json in json(),
            paths in prop::collection::vec(r"[ab01](\.[ab01]){0,3}", 1..8),
        ) {
            let tree: Value = serde_json::from_str(&json).unwrap();
            for (path, found) in paths.iter().zip(find_all(&json, &paths)) {
                let prefixes = path.split('.').scan(&tree, |value, step| {
                    *value = value.pointer(&format!("/{step}"))?;
                    Some(*value)
                });
                let expected = std::iter::once(&tree).chain(prefixes).enumerate().last().unwrap();
                let value: Value = serde_json::from_str(found.json).unwrap();
                prop_assert_eq!((found.depth, &value), expected, "{}", path);
            }
        }
    }

    #[test]
    fn invalid_json_has_no_members() {
        let paths = ["a", "0"].map(str::to_owned);
        for json in
            [r#"{"a":1,}"#, r#"{"a" 1}"#, r#"{"a":1,2:3}"#, r#"{"a":1]"#, "[1 2]", "[,1]", "[1,"]
        {
            assert_eq!(find_all(json, &paths), [Found { depth: 0, json }; 2]);
        }
    }
}
