//! Checks the dependencies between the top-level modules of each crate. Test code is ignored.

use std::collections::{BTreeMap, BTreeSet};

use super::lexer::{Token, product_code, starts_with};
use super::{assert_no_offenders, crates, read};

/// The modules of `storage`, lowest first. Each may use only earlier ones.
const STORAGE_LAYERS: [&str; 9] = [
    "files",
    "data_dirs",
    "segment",
    "journal",
    "log",
    "remote",
    "cleaner",
    "log_manager",
    "inspect",
];

/// The product code of one crate.
#[derive(Default)]
struct Crate {
    top_level: BTreeSet<String>,
    /// The top-level module of each name that `lib.rs` imports or re-exports.
    reexports: BTreeMap<String, String>,
    /// Maps a top-level module and a name in the crate root to the location of one use.
    uses: BTreeMap<(String, String), String>,
}

impl Crate {
    fn load(directory: &str) -> Self {
        Self::parse(&|file| read(&format!("{directory}/src/{file}")))
    }

    /// Reads `lib.rs` and the modules that it declares. `read` takes a path below `src`.
    fn parse(read: &dyn Fn(&str) -> String) -> Self {
        let mut parsed = Self::default();
        let mut modules = vec![Vec::new()];
        while let Some(module) = modules.pop() {
            let file = if module.is_empty() { "lib".to_owned() } else { module.join("/") } + ".rs";
            modules.extend(parsed.add_file(&file, &read(&file), module));
        }
        parsed
    }

    /// Records one file, and returns the paths of the modules that it declares in other files.
    fn add_file(&mut self, file: &str, source: &str, mut module: Vec<String>) -> Vec<Vec<String>> {
        let tokens = product_code(source);
        // For each open brace, whether it starts an inline module.
        let mut braces = Vec::new();
        let (mut children, mut rest) = (Vec::new(), &tokens[..]);
        while let Some((token, after)) = rest.split_first() {
            let is_path = matches!(token.text, "crate" | "super") && starts_with(after, &["::"]);
            if is_path || token.text == "use" {
                rest = if is_path { rest } else { after };
                for (path, name) in parse_paths(&mut rest) {
                    self.add_path(&module, &path, name, format!("{file}:{}", token.line));
                }
                continue;
            }
            rest = after;
            match (token.text, after) {
                ("mod", [name, next, after @ ..]) if matches!(next.text, ";" | "{") => {
                    rest = after;
                    module.push(name.text.to_owned());
                    self.top_level.insert(module[0].clone());
                    if next.text == "{" {
                        braces.push(true);
                    } else {
                        children.push(module.clone());
                        module.pop();
                    }
                }
                ("{", _) => braces.push(false),
                ("}", _) => module.truncate(module.len() - usize::from(braces.pop().unwrap())),
                _ => {}
            }
        }
        children
    }

    fn add_path(&mut self, module: &[String], path: &[&str], name: &str, location: String) {
        let mut absolute: Vec<&str> = module.iter().map(String::as_str).collect();
        for segment in path {
            match *segment {
                "crate" => absolute.clear(),
                "super" => absolute.truncate(absolute.len() - 1),
                "self" => {}
                other => absolute.push(other),
            }
        }
        let Some(target) = layer_of(&absolute) else { return };
        let hides_target = target == "*" || (module.is_empty() && name == "*");
        assert!(!hides_target, "{location}: a glob import at the crate root hides dependencies");
        if let Some(user) = layer_of(module) {
            self.uses.entry((user, target)).or_insert(location);
        } else {
            self.reexports.insert(name.to_owned(), target);
        }
    }

    /// Returns each dependency between two top-level modules as user, used module and location.
    fn edges(&self) -> Vec<(&str, &str, &str)> {
        let edges = self.uses.iter().filter_map(|((user, name), location)| {
            let used = self.top_level.get(name);
            let used = used.or_else(|| self.top_level.get(self.reexports.get(name)?))?;
            (used != user).then_some((user.as_str(), used.as_str(), location.as_str()))
        });
        edges.collect()
    }

    /// Describes every dependency that is part of a cycle.
    fn cycles(&self) -> Vec<String> {
        let edges = self.edges();
        let reaches = |start: &str, goal: &str| {
            let (mut seen, mut stack) = (BTreeSet::new(), vec![start]);
            while let Some(module) = stack.pop() {
                let next = edges.iter().filter(|edge| edge.0 == module).map(|edge| edge.1);
                stack.extend(next.filter(|next| seen.insert(*next)));
            }
            seen.contains(goal)
        };
        edges.iter().filter(|(user, used, _)| reaches(used, user)).map(describe).collect()
    }

    /// Describes every use of a module that comes later in `layers` than its user.
    fn layer_violations(&self, layers: &[&str]) -> Vec<String> {
        let layer = |module: &str| layers.iter().position(|name| *name == module);
        let edges = self.edges();
        let upward = edges.iter().filter(|e| layer(e.0).is_some() && layer(e.0) < layer(e.1));
        upward.map(describe).collect()
    }
}

/// Returns the top-level module that a path belongs to. In the controller, `features::NAME::image` is a part of `image`.
fn layer_of(path: &[impl AsRef<str>]) -> Option<String> {
    let path: Vec<&str> = path.iter().map(AsRef::as_ref).collect();
    match path[..] {
        ["features", _, "image", ..] => Some("image".to_owned()),
        _ => path.first().map(|first| (*first).to_owned()),
    }
}

fn describe((user, used, location): &(&str, &str, &str)) -> String {
    format!("{location}: {user} uses {used}")
}

/// Consumes a path or a `use` tree, and returns each path in it with the name that it binds.
fn parse_paths<'a>(rest: &mut &[Token<'a>]) -> Vec<(Vec<&'a str>, &'a str)> {
    let mut prefix = Vec::new();
    while let [segment, after @ ..] = *rest
        && (segment.is_word() || segment.text == "*")
    {
        prefix.push(segment.text);
        *rest = after;
        if starts_with(rest, &["as"]) {
            let name = rest[1].text;
            *rest = &rest[2..];
            return vec![(prefix, name)];
        }
        if !starts_with(rest, &["::"]) {
            return vec![(prefix, segment.text)];
        }
        *rest = &rest[1..];
    }
    if !starts_with(rest, &["{"]) {
        // The path ends with generic arguments or a macro variable.
        return vec![(prefix, "")];
    }
    let mut paths = Vec::new();
    while !starts_with(rest, &["}"]) {
        *rest = &rest[1..];
        for (path, name) in parse_paths(rest).into_iter().filter(|(path, _)| !path.is_empty()) {
            let name = if name == "self" { prefix[prefix.len() - 1] } else { name };
            paths.push(([&prefix[..], &path].concat(), name));
        }
    }
    *rest = &rest[1..];
    paths
}

fn product_crates() -> impl Iterator<Item = &'static str> {
    crates::directories().filter(|directory| !directory.starts_with("tests"))
}

#[test]
fn no_crate_has_a_module_cycle() {
    for directory in product_crates() {
        let rule = format!("the top-level modules of {directory} form a cycle");
        assert_no_offenders(&rule, &Crate::load(directory).cycles());
    }
}

#[test]
fn storage_modules_follow_the_layering() {
    let storage = Crate::load("storage");
    assert!(STORAGE_LAYERS.iter().all(|layer| storage.top_level.contains(*layer)));
    let rule = format!("the layer order is {}", STORAGE_LAYERS.join(" <- "));
    assert_no_offenders(&rule, &storage.layer_violations(&STORAGE_LAYERS));
}

/// Returns a crate in which `a` uses `b`, `b` uses `c`, and `c/inner.rs` contains `source`.
fn example(source: &str) -> Crate {
    Crate::parse(&|file| {
        let source = match file {
            "lib.rs" => "mod a; mod b; mod c; pub use a::{x::Item as Alias}; struct Root;",
            "a.rs" => "use crate::b::B;",
            "b.rs" => "use super::c;",
            "c.rs" => "mod inner;\n#[cfg(test)]\nmod tests;",
            "c/inner.rs" => source,
            other => panic!("{other} is not product code"),
        };
        source.to_owned()
    })
}

#[test]
fn cycles_are_found_through_every_form_of_path() {
    for source in [
        "use crate::a::Item;",
        "use crate::{c::{self, C}, a::{x::{Item}},};",
        "use super::super::a;",
        "mod inline { use super::super::super::a; }",
        "mod inline {} use super::super::a;",
        "use crate::Alias;",
        "fn f() { crate::a::g::<u8>() }",
    ] {
        let parsed = example(source);
        assert_eq!(parsed.cycles().len(), 3, "{source}");
        assert_eq!(parsed.layer_violations(&["c", "b", "a"]), ["c/inner.rs:1: c uses a"]);
    }
}

#[test]
fn local_paths_comments_and_tests_form_no_cycle() {
    for source in [
        "use super::a;",
        "use crate::Root;",
        "use other::a;",
        "mod inline { use super::super::a; }",
        "// crate::a\nconst S: &str = \"crate::a\";",
        "#[cfg(test)] mod tests { use crate::a; }",
    ] {
        assert_no_offenders(source, &example(source).cycles());
    }
}
