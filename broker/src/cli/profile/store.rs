//! The profile files in `$XDG_CONFIG_HOME/barnabas`: `profiles/NAME.properties` for each profile, and
//! `selected-profile` with the name of the default one.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use node_common::sort::OrderBy as _;

/// Profiles contain passwords, so only their owner may access them.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// The profiles of the current user.
#[derive(Debug)]
pub(in crate::cli) struct ProfileStore {
    directory: PathBuf,
}

impl ProfileStore {
    /// Finds the directory, which may not exist yet. `variable` looks up an environment variable.
    pub(in crate::cli) fn locate(
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let path = |name: &str| variable(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let configs = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
        let configs = configs.ok_or("cannot locate profiles because HOME is not set")?;
        Ok(Self { directory: configs.join("barnabas") })
    }

    fn profiles(&self) -> PathBuf {
        self.directory.join("profiles")
    }

    fn selection(&self) -> PathBuf {
        self.directory.join("selected-profile")
    }

    fn path(&self, name: &str) -> Result<PathBuf, String> {
        if name.is_empty() || name.contains('/') || name.trim() != name {
            return Err(format!(
                "invalid profile name {name}; use --command-config for a file path"
            ));
        }
        Ok(self.profiles().join(format!("{name}.properties")))
    }

    /// Returns the path of an existing profile.
    pub(in crate::cli) fn existing(&self, name: &str) -> Result<PathBuf, String> {
        let file = self.path(name)?;
        if file.exists() {
            return Ok(file);
        }
        let advice = match self.names().as_slice() {
            [] => format!("create it with barnabas profile create {name} -b HOST:PORT"),
            others => format!("available profiles: {}", others.join(", ")),
        };
        Err(format!("profile {name} does not exist ({}); {advice}", file.display()))
    }

    /// Returns the names of all profiles in alphabetical order.
    pub(super) fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.profiles()).into_iter().flatten().flatten();
        let name = |entry: fs::DirEntry| {
            entry.file_name().to_str()?.strip_suffix(".properties").map(str::to_owned)
        };
        let mut names: Vec<String> = entries.filter_map(name).collect();
        names.order_by(Ord::cmp);
        names
    }

    /// Returns the name of the selected profile. A home directory that is missing or inaccessible, as it often is for
    /// a service account, has none.
    pub(in crate::cli) fn selected(&self) -> Result<Option<String>, String> {
        let file = self.selection();
        if !file.exists() {
            return Ok(None);
        }
        let name = node_common::bounded_file::read_to_string(&file)
            .map_err(|error| failed("read", &file, &error))?;
        Ok(Some(name.trim().to_owned()))
    }

    /// Selects an existing profile. The file is replaced atomically, so a concurrent command sees the old or new name.
    pub(super) fn select(&self, name: &str) -> Result<(), String> {
        self.existing(name)?;
        let file = self.selection();
        let temporary = file.with_extension(std::process::id().to_string());
        let written = fs::write(&temporary, format!("{name}\n"));
        let renamed = written.and_then(|()| fs::rename(&temporary, &file));
        renamed.map_err(|error| failed("write", &file, &error))
    }

    pub(super) fn clear_selection(&self) -> Result<(), String> {
        let file = self.selection();
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(failed("delete", &file, &error))
            }
            _ => Ok(()),
        }
    }

    /// Returns the path for a new profile.
    pub(super) fn unused(&self, name: &str) -> Result<PathBuf, String> {
        let file = self.path(name)?;
        if !file.exists() {
            return Ok(file);
        }
        Err(format!(
            "profile {name} already exists; edit {}, or run barnabas profile delete {name} first",
            file.display()
        ))
    }

    /// Writes a new profile. It never replaces a file.
    pub(super) fn create(&self, name: &str, text: &str) -> Result<(), String> {
        let file = self.unused(name)?;
        let write = || {
            DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(self.profiles())?;
            let mut options = OpenOptions::new();
            options.write(true).create_new(true).mode(FILE_MODE);
            options.open(&file)?.write_all(text.as_bytes())
        };
        write().map_err(|error| failed("write", &file, &error))
    }

    /// Deletes a profile, and clears the selection if it names that profile.
    pub(super) fn delete(&self, name: &str) -> Result<(), String> {
        let file = self.existing(name)?;
        if self.selected()?.as_deref() == Some(name) {
            self.clear_selection()?;
        }
        fs::remove_file(&file).map_err(|error| failed("delete", &file, &error))
    }
}

fn failed(action: &str, file: &Path, error: &io::Error) -> String {
    format!("cannot {action} {}: {error}", file.display())
}
