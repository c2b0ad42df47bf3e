//! Restrictions on config providers: the parameters `allowed.paths` and `allowlist.pattern`.

use std::path::{Component, Path, PathBuf};

use fancy_regex::Regex;

use super::LookupError;

/// `allowed.paths`: only files under these paths may be read. An empty list allows all files.
#[derive(Debug)]
pub(super) struct AllowedPaths(Vec<PathBuf>);

/// `allowlist.pattern`: it must match the whole variable name. `None` allows all variables.
#[derive(Debug)]
pub(super) struct AllowedNames(Option<Regex>);

/// An invalid value of `allowed.paths` or `allowlist.pattern`.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestrictionError {
    #[error("{} is not absolute", .0.display())]
    RelativePath(PathBuf),
    #[error("{} does not exist", .0.display())]
    MissingPath(PathBuf),
    #[error("invalid regular expression: {0}")]
    Pattern(Box<fancy_regex::Error>),
}

impl AllowedPaths {
    pub(super) fn parse(given: &str) -> Result<Self, RestrictionError> {
        let path = |text: &str| {
            let path = normalize(Path::new(text.trim()));
            if !path.is_absolute() {
                return Err(RestrictionError::RelativePath(path));
            }
            if !path.exists() {
                return Err(RestrictionError::MissingPath(path));
            }
            Ok(path)
        };
        let given = given.split(',').filter(|text| !text.trim().is_empty());
        given.map(path).collect::<Result<_, _>>().map(Self)
    }

    /// Reads a file, if its path is allowed.
    pub(super) fn read(&self, path: &str) -> Result<String, LookupError> {
        let file = if self.0.is_empty() { PathBuf::from(path) } else { normalize(Path::new(path)) };
        if !self.0.is_empty() && !self.0.iter().any(|allowed| file.starts_with(allowed)) {
            let allowed: Vec<String> =
                self.0.iter().map(|path| path.display().to_string()).collect();
            return Err(LookupError::PathNotAllowed { path: path.to_owned(), allowed });
        }
        node_common::bounded_file::read_to_string(&file)
            .map_err(|error| LookupError::Unreadable { path: path.to_owned(), error })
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
    pub(super) fn parse(given: &str) -> Result<Self, RestrictionError> {
        if given.is_empty() {
            return Ok(Self(None));
        }
        let whole = Regex::new(&format!("^(?:{given})$"));
        whole
            .map(|regex| Self(Some(regex)))
            .map_err(|error| RestrictionError::Pattern(Box::new(error)))
    }

    pub(super) fn check(&self, name: &str) -> Result<(), LookupError> {
        match &self.0 {
            Some(regex) if !regex.is_match(name).unwrap_or(false) => {
                Err(LookupError::VariableNotAllowed(name.to_owned()))
            }
            _ => Ok(()),
        }
    }
}
