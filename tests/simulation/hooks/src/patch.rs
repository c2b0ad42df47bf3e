//! Reads and applies the patches that add the hooks. See "Update a hook" in docs/internals/simulation.md.
//!
//! All hunks are matched against the unpatched file, so that they are independent of each other.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The directory of the patch files, relative to the root of the repository.
const PATCHES: &str = "tests/simulation/hooks/patches";

/// The hooks of all patch files.
#[derive(Debug, Default)]
pub struct Patch {
    defects: Vec<String>,
    branches: Vec<String>,
    hunks: Vec<Hunk>,
}

#[derive(Debug)]
struct Hunk {
    /// The position in the patch file and the name of the hook, for error messages.
    origin: String,
    path: String,
    lines: Vec<Line>,
}

#[derive(Debug)]
enum Line {
    Kept(String),
    Removed(String),
    Added(String),
}

/// The changes at one line of a source file.
#[derive(Clone, Default)]
struct Edit<'a> {
    added_before: Vec<&'a str>,
    is_removed: bool,
}

impl Patch {
    /// Reads the patch files of the repository at `root`.
    ///
    /// # Errors
    ///
    /// Returns a message if a file is unreadable or malformed, or if a hook has no hunk.
    pub fn read(root: &Path) -> Result<Self, String> {
        let describe = |error| format!("{PATCHES}: {error}");
        let mut names = Vec::new();
        for entry in fs::read_dir(root.join(PATCHES)).map_err(describe)? {
            names.push(entry.map_err(describe)?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        let mut patch = Self::default();
        for name in names.iter().filter(|name| name.ends_with(".txt")) {
            let file = format!("{PATCHES}/{name}");
            patch.parse(&file, &fs::read_to_string(root.join(&file)).map_err(describe)?)?;
        }
        Ok(patch)
    }

    /// Returns the names of the defects.
    pub fn defects(&self) -> &[String] {
        &self.defects
    }

    /// Returns the names of the rare branches.
    pub fn branches(&self) -> &[String] {
        &self.branches
    }

    /// Returns the path and the patched content of each file that has a hunk. The files below `root` do not change.
    ///
    /// # Errors
    ///
    /// Returns a message that lists every hunk that does not apply.
    pub fn apply(&self, root: &Path) -> Result<BTreeMap<&str, String>, String> {
        let mut by_path = BTreeMap::<&str, Vec<&Hunk>>::new();
        for hunk in &self.hunks {
            by_path.entry(&hunk.path).or_default().push(hunk);
        }
        let mut patched = BTreeMap::new();
        let mut errors = Vec::new();
        for (path, hunks) in by_path {
            match fs::read_to_string(root.join(path)) {
                Ok(source) => _ = patched.insert(path, apply_to(&source, &hunks, &mut errors)),
                Err(error) => {
                    errors.extend(hunks.iter().map(|it| format!("{}: {path}: {error}", it.origin)));
                }
            }
        }
        if errors.is_empty() {
            return Ok(patched);
        }
        Err(format!(
            "{}\nUpdate these hunks, so that they add the same hooks to the changed code. \
             See docs/internals/simulation.md#update-a-hook.",
            errors.join("\n")
        ))
    }

    fn parse(&mut self, file: &str, text: &str) -> Result<(), String> {
        let lines: Vec<(usize, &str)> = (1..).zip(text.lines()).collect();
        for paragraph in lines.split(|(_, line)| line.is_empty() || line.starts_with('#')) {
            if let [(number, heading), body @ ..] = paragraph {
                self.parse_hook(file, heading, body)
                    .map_err(|error| format!("{file}:{number}: {error}"))?;
            }
        }
        Ok(())
    }

    fn parse_hook(
        &mut self,
        file: &str,
        heading: &str,
        body: &[(usize, &str)],
    ) -> Result<(), String> {
        let title = heading.split_once(": ").and_then(|(title, _)| title.split_once(' '));
        let (names, name, placeholder, call) = match title {
            Some(("defect", name)) => {
                (&mut self.defects, name, "$injected", format!("is_injected({name:?})"))
            }
            Some(("branch", name)) => {
                let call = format!("reach({})", self.branches.len());
                (&mut self.branches, name, "$reach", call)
            }
            _ => return Err("expected `defect NAME: TEXT` or `branch NAME: TEXT`".to_owned()),
        };
        if names.iter().any(|other| other == name) {
            return Err(format!("{name} is defined twice"));
        }
        names.push(name.to_owned());
        if !body.iter().any(|(_, line)| line.starts_with('+') && line.contains(placeholder)) {
            return Err(format!("{name} has no hunk that adds {placeholder}"));
        }
        let call = format!("simulation_hooks::{call}");
        let mut hunks = Vec::new();
        for (number, line) in body {
            match (
                line.split_at_checked(1).map(|(sign, text)| (sign, text.trim())),
                hunks.last_mut(),
            ) {
                (Some(("@", path)), _) => hunks.push(Hunk {
                    origin: format!("{file}:{number}: {name}"),
                    path: path.to_owned(),
                    lines: Vec::new(),
                }),
                (Some((" ", text)), Some(hunk)) => hunk.lines.push(Line::Kept(text.to_owned())),
                (Some(("-", text)), Some(hunk)) => hunk.lines.push(Line::Removed(text.to_owned())),
                (Some(("+", text)), Some(hunk)) => {
                    hunk.lines.push(Line::Added(text.replace(placeholder, &call)));
                }
                _ => {
                    return Err(format!(
                        "expected `@ PATH` and then lines that start with a space, `-` or `+`, but found `{line}`"
                    ));
                }
            }
        }
        self.hunks.extend(hunks);
        Ok(())
    }
}

/// Returns `source` with the hunks applied, and adds a message to `errors` for each hunk that does not apply.
fn apply_to(source: &str, hunks: &[&Hunk], errors: &mut Vec<String>) -> String {
    // The empty last line lets a hunk add lines at the end of the file.
    let lines: Vec<&str> = source.lines().chain([""]).collect();
    let mut edits = vec![Edit::default(); lines.len() + 1];
    for hunk in hunks {
        if let Err(error) = hunk.find(&lines).and_then(|start| hunk.record(&mut edits[start..])) {
            errors.push(format!("{}: {error}", hunk.origin));
        }
    }
    let mut patched = Vec::new();
    for (line, edit) in lines.into_iter().zip(edits) {
        patched.extend(edit.added_before);
        if !edit.is_removed {
            patched.push(line);
        }
    }
    patched.join("\n")
}

impl Hunk {
    /// Returns the index of the first line of the only match. Indentation is ignored.
    fn find(&self, source: &[&str]) -> Result<usize, String> {
        let old = self.lines.iter().filter_map(|line| match line {
            Line::Kept(text) | Line::Removed(text) => Some(text.as_str()),
            Line::Added(_) => None,
        });
        let old: Vec<&str> = old.collect();
        let is_match = |start: &usize| {
            source[*start..].iter().take(old.len()).map(|line| line.trim()).eq(old.iter().copied())
        };
        match (0..source.len()).filter(is_match).collect::<Vec<_>>()[..] {
            [start] => Ok(start),
            ref starts => Err(format!(
                "expected these lines once in {}, but found them {} times:\n    {}",
                self.path,
                starts.len(),
                old.join("\n    ")
            )),
        }
    }

    /// Adds this hunk's changes to `edits`, which start at its first line.
    fn record<'a>(&'a self, edits: &mut [Edit<'a>]) -> Result<(), String> {
        let mut index = 0;
        for line in &self.lines {
            match line {
                Line::Added(text) => edits[index].added_before.push(text),
                Line::Kept(_) => index += 1,
                Line::Removed(text) if edits[index].is_removed => {
                    return Err(format!("another hunk also removes `{text}`"));
                }
                Line::Removed(_) => {
                    edits[index].is_removed = true;
                    index += 1;
                }
            }
        }
        Ok(())
    }
}
