//! Checks the dependencies between the modules of each crate. Test code is ignored.
//!
//! A module uses a sibling if it or one of its descendants names an item in that sibling, directly or through an import
//! or re-export of an ancestor. A parent and its children may use each other. Method calls are not visible to this check.

use std::collections::{BTreeMap, BTreeSet};

use super::lexer::{Token, product_code, starts_with};
use super::{assert_no_offenders, crates, read};

/// The modules of `storage`, lowest first. Each may use only earlier ones.
const STORAGE_LAYERS: [&str; 31] = [
    "files",
    "data_dirs",
    "leader_epoch_cache",
    "producer_state",
    "segment",
    "producers",
    "journal",
    "log_state",
    "commit",
    "segment_change",
    "append_rules",
    "partition_dir",
    "log_segments",
    "log",
    "lag",
    "page_cache",
    "timestamps",
    "transactions",
    "mirroring",
    "truncation",
    "tiering",
    "retention",
    "remote",
    "cleaner",
    "repair",
    "checkpoint",
    "recovery",
    "idle_producers",
    "log_copy",
    "log_manager",
    "inspect",
];

/// The directories of the crates in which siblings form no cycle at any depth. In the others, only the top level is checked.
const ACYCLIC_AT_EVERY_DEPTH: &[&str] = &["broker/core/coordinator", "storage"];

/// A path from the crate root.
type Path = Vec<String>;

/// The location of one use, by user and used module.
type Edges = BTreeMap<(String, String), String>;

/// Derives a pair of modules from the paths of a user and a used module.
type Pairing = fn(&[String], &[String]) -> Option<(String, String)>;

/// The product code of one crate.
#[derive(Default)]
struct Crate {
    /// All modules except the root.
    modules: BTreeSet<Path>,
    /// Maps the path of each imported or re-exported name to its origin.
    imports: BTreeMap<Path, Path>,
    /// Maps a module and a path that it names to the location of one use.
    uses: BTreeMap<(Path, Path), String>,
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
    fn add_file(&mut self, file: &str, source: &str, mut module: Path) -> Vec<Path> {
        let tokens = product_code(source);
        // For each open brace, whether it starts an inline module.
        let mut braces = Vec::new();
        let mut children = Vec::new();
        let mut rest = &tokens[..];
        while let Some((token, after)) = rest.split_first() {
            let is_path = matches!(token.text, "crate" | "super") && starts_with(after, &["::"]);
            if is_path || token.text == "use" {
                rest = if is_path { rest } else { after };
                for (path, name) in parse_paths(&mut rest) {
                    let path = absolute(&module, &path);
                    let location = format!("{file}:{}", token.line);
                    let hides_target = path == ["*"] || (module.is_empty() && name == "*");
                    assert!(
                        !hides_target,
                        "{location}: a glob import at the crate root hides dependencies"
                    );
                    if !is_path {
                        self.imports.insert(absolute(&module, &[name]), path.clone());
                    }
                    self.uses.entry((module.clone(), path)).or_insert(location);
                }
                continue;
            }
            rest = after;
            match (token.text, after) {
                ("mod", [name, next, after @ ..]) if matches!(next.text, ";" | "{") => {
                    rest = after;
                    module.push(name.text.to_owned());
                    self.modules.insert(module.clone());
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

    /// Returns the module that `user` depends on by naming `path`. The imports of its ancestors are followed.
    fn resolve(&self, user: &[String], path: &[String]) -> Path {
        let mut path = path.to_vec();
        let mut followed = BTreeSet::new();
        loop {
            let depth =
                (1..=path.len()).take_while(|end| self.modules.contains(&path[..*end])).count();
            let origin = path.get(..=depth).and_then(|name| self.imports.get(name));
            match origin {
                Some(origin) if user.starts_with(&path[..depth]) && followed.insert(origin) => {
                    path = [origin, &path[depth + 1..]].concat();
                }
                _ => return path[..depth].to_vec(),
            }
        }
    }

    /// Returns the dependencies between the pairs of modules that `pair` derives from a user and a used module.
    fn edges(&self, pair: Pairing) -> Edges {
        let edges = self.uses.iter().filter_map(|((user, path), location)| {
            Some((pair(user, &self.resolve(user, path))?, location.clone()))
        });
        edges.collect()
    }

    /// Describes every use of a module that comes later in `layers` than its user.
    fn layer_violations(&self, layers: &[&str]) -> Vec<String> {
        let layer = |module: &str| layers.iter().position(|name| *name == module);
        let edges = self.edges(top_level);
        let upward = edges
            .iter()
            .filter(|((user, used), _)| layer(user).is_some() && layer(user) < layer(used));
        upward.map(describe).collect()
    }

    /// Returns the locations of glob imports from an ancestor or a descendant, which could hide the use of a sibling.
    fn hiding_globs(&self) -> Vec<String> {
        let globs = self.uses.iter().filter(|((user, path), _)| {
            path.split_last().is_some_and(|(name, from)| {
                let is_related = user.starts_with(from) || from.starts_with(user);
                name == "*" && is_related && self.modules.contains(from)
            })
        });
        globs.map(|(_, location)| location.clone()).collect()
    }
}

/// Converts a path in `module` to a path from the crate root. A path of another crate ends up below `module`.
fn absolute(module: &[String], path: &[&str]) -> Path {
    let mut absolute = module.to_vec();
    for segment in path {
        match *segment {
            "crate" => absolute.clear(),
            "super" => absolute.truncate(absolute.len() - 1),
            "self" => {}
            other => absolute.push(other.to_owned()),
        }
    }
    absolute
}

/// Returns the top-level modules that contain two modules, if they differ.
fn top_level(user: &[String], used: &[String]) -> Option<(String, String)> {
    layer_of(user).zip(layer_of(used)).filter(|(user, used)| user != used)
}

/// Returns the siblings that contain two modules, or `None` if one module contains the other.
fn siblings(user: &[String], used: &[String]) -> Option<(String, String)> {
    let depth = user.iter().zip(used).position(|(left, right)| left != right)?;
    Some((user[..=depth].join("::"), used[..=depth].join("::")))
}

/// Returns the top-level module that a path belongs to. In the controller, `features::NAME::image` is a part of `image`.
fn layer_of(path: &[String]) -> Option<String> {
    match path {
        [features, _, image, ..] if features == "features" && image == "image" => {
            Some(image.clone())
        }
        _ => path.first().cloned(),
    }
}

/// Describes every dependency that is part of a cycle.
fn cycles(edges: &Edges) -> Vec<String> {
    let reaches = |start: &str, goal: &str| {
        let mut seen = BTreeSet::new();
        let mut stack = vec![start];
        while let Some(module) = stack.pop() {
            let next = edges.keys().filter(|edge| edge.0 == module).map(|edge| edge.1.as_str());
            stack.extend(next.filter(|next| seen.insert(*next)));
        }
        seen.contains(goal)
    };
    edges.iter().filter(|((user, used), _)| reaches(used, user)).map(describe).collect()
}

fn describe(((user, used), location): (&(String, String), &String)) -> String {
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
        assert_no_offenders(&rule, &cycles(&Crate::load(directory).edges(top_level)));
    }
}

#[test]
fn listed_crates_have_no_module_cycle_at_any_depth() {
    for directory in ACYCLIC_AT_EVERY_DEPTH {
        let parsed = Crate::load(directory);
        let rule = format!(
            "sibling modules of {directory} form a cycle; move what they share into a module below both"
        );
        assert_no_offenders(&rule, &cycles(&parsed.edges(siblings)));
        let rule = format!("a glob import in {directory} hides dependencies; name the items");
        assert_no_offenders(&rule, &parsed.hiding_globs());
    }
}

#[test]
fn storage_modules_follow_the_layering() {
    let storage = Crate::load("storage");
    assert!(STORAGE_LAYERS.iter().all(|layer| storage.modules.contains(&absolute(&[], &[layer]))));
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
        assert_eq!(cycles(&parsed.edges(top_level)).len(), 3, "{source}");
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
        assert_no_offenders(source, &cycles(&example(source).edges(top_level)));
    }
}

/// Returns a crate in which `p::a` uses `p::b`, and `p/b/inner.rs` contains `source`.
fn nested_example(source: &str) -> Crate {
    Crate::parse(&|file| {
        let source = match file {
            "lib.rs" => "mod p; pub use p::Alias as Outer;",
            "p.rs" => {
                "mod a; mod b; pub use a::Item as Alias; use self::a::Private; use sled; struct Parent;"
            }
            "p/a.rs" => "use super::b::B;",
            "p/b.rs" => "mod inner; pub use inner::B;",
            "p/b/inner.rs" => source,
            other => panic!("{other} is not product code"),
        };
        source.to_owned()
    })
}

#[test]
fn nested_cycles_are_found_through_the_imports_of_ancestors() {
    for source in [
        "use crate::p::a::Item;",
        "use crate::p::Alias;",
        "use super::super::Private;",
        "use crate::Outer;",
    ] {
        assert_eq!(
            cycles(&nested_example(source).edges(siblings)),
            ["p/a.rs:1: p::a uses p::b", "p/b/inner.rs:1: p::b uses p::a"],
            "{source}"
        );
    }
    assert_eq!(nested_example("use crate::p::*;").hiding_globs(), ["p/b/inner.rs:1"]);
}

#[test]
fn a_module_may_use_its_ancestors() {
    for source in ["use crate::p::Parent;", "use super::B;", "use crate::p::sled;", "use Enum::*;"]
    {
        let parsed = nested_example(source);
        assert_no_offenders(source, &cycles(&parsed.edges(siblings)));
        assert_no_offenders(source, &parsed.hiding_globs());
    }
}
