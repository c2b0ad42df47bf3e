//! Restrictions on config providers: the parameters `allowed.paths` and `allowlist.pattern`.

use std::path::{Component, Path, PathBuf};

use fancy_regex::Regex;

/// `allowed.paths`: only files under these paths may be read. An empty list allows all files.
#[derive(Debug)]
pub(super) struct AllowedPaths(Vec<PathBuf>);

/// `allowlist.pattern`: it must match the whole variable name. `None` allows all variables.
#[derive(Debug)]
pub(super) struct AllowedNames(Option<Regex>);

impl AllowedPaths {
    pub(super) fn parse(given: &str) -> Result<Self, String> {
        let path = |text: &str| {
            let path = normalize(Path::new(text.trim()));
            if !path.is_absolute() {
                return Err(format!("{} is not absolute", path.display()));
            }
            if !path.exists() {
                return Err(format!("{} does not exist", path.display()));
            }
            Ok(path)
        };
        let given = given.split(',').filter(|text| !text.trim().is_empty());
        given.map(path).collect::<Result<_, _>>().map(Self)
    }

    /// Reads a file, if its path is allowed.
    pub(super) fn read(&self, path: &str) -> Result<String, String> {
        let file = if self.0.is_empty() { PathBuf::from(path) } else { normalize(Path::new(path)) };
        if !self.0.is_empty() && !self.0.iter().any(|allowed| file.starts_with(allowed)) {
            let allowed: Vec<String> =
                self.0.iter().map(|path| path.display().to_string()).collect();
            return Err(format!("{path} is not under allowed.paths ({})", allowed.join(", ")));
        }
        std::fs::read_to_string(&file).map_err(|error| format!("cannot read {path}: {error}"))
    }
}

/// Removes `.` and `..` lexically. Symlinks are not resolved, because the operator may have created them on purpose.
fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if normalized.file_name().is_some() => {
                let _ = normalized.pop();
            }
            part => normalized.push(part),
        }
    }
    normalized
}

impl AllowedNames {
    pub(super) fn parse(given: &str) -> Result<Self, String> {
        if given.is_empty() {
            return Ok(Self(None));
        }
        let whole = Regex::new(&format!("^(?:{given})$"));
        whole
            .map(|regex| Self(Some(regex)))
            .map_err(|error| format!("invalid regular expression: {error}"))
    }

    pub(super) fn check(&self, name: &str) -> Result<(), String> {
        match &self.0 {
            Some(regex) if !regex.is_match(name).unwrap_or(false) => {
                Err(format!("allowlist.pattern does not allow environment variable {name}"))
            }
            _ => Ok(()),
        }
    }
}
