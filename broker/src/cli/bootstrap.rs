//! Selects the cluster for a command from its arguments and environment variables.
//!
//! Arguments take precedence over variables. A profile belongs to its own cluster, so `-b` alone never sends the
//! credentials of `BARNABAS_PROFILE` to another one.

use std::fs;
use std::path::{Path, PathBuf};

use broker_config::env::{BOOTSTRAP_VARIABLE, COMMAND_CONFIG_VARIABLE, PROFILE_VARIABLE};

use super::access::NodesArgs;

/// The selected cluster. The default value means the local nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ClusterSelection {
    /// Addresses that override those in the file.
    pub(super) addresses: Vec<String>,
    /// The client properties file, with credentials and possibly addresses.
    pub(super) file: Option<PathBuf>,
    /// The addresses to use if the file has none either.
    fallback: Vec<String>,
}

/// Combines the arguments and environment variables.
///
/// # Errors
/// The profile does not exist.
pub(super) fn select(
    args: &NodesArgs,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<ClusterSelection, String> {
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    let by_variable = || variable(BOOTSTRAP_VARIABLE).as_deref().map(list).unwrap_or_default();
    let addresses = args.bootstrap.clone();
    let file = match &args.profile {
        Some(profile) => Some(profile_file(profile, variable)?),
        None => args.command_config.clone(),
    };
    if file.is_some() {
        return Ok(ClusterSelection { addresses, file, fallback: by_variable() });
    }
    let file = variable(COMMAND_CONFIG_VARIABLE).map(PathBuf::from);
    if !addresses.is_empty() {
        return Ok(ClusterSelection { addresses, file, fallback: Vec::new() });
    }
    match variable(PROFILE_VARIABLE) {
        Some(profile) => {
            let file = Some(profile_file(&profile, variable)?);
            Ok(ClusterSelection { addresses, file, fallback: by_variable() })
        }
        None => Ok(ClusterSelection { addresses: by_variable(), file, fallback: Vec::new() }),
    }
}

impl ClusterSelection {
    /// Returns the addresses to use, given the file's properties.
    pub(super) fn addresses(&self, settings: &[(String, String)]) -> Option<Vec<String>> {
        let from_file = settings.iter().rev().find(|(key, _)| key == "bootstrap.servers");
        let from_file = from_file.map(|(_, value)| list(value)).unwrap_or_default();
        let all = [&self.addresses, &from_file, &self.fallback];
        all.into_iter().find(|addresses| !addresses.is_empty()).cloned()
    }
}

fn list(addresses: &str) -> Vec<String> {
    let addresses = addresses.split(',').map(str::trim).filter(|address| !address.is_empty());
    addresses.map(str::to_owned).collect()
}

/// Returns the path of an existing profile.
fn profile_file(name: &str, variable: impl Fn(&str) -> Option<String>) -> Result<PathBuf, String> {
    if name.contains('/') {
        return Err(format!("invalid profile name {name}; use --command-config for a file path"));
    }
    let settings = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let settings = settings.or_else(|| Some(Path::new(&variable("HOME")?).join(".config")));
    let profiles =
        settings.ok_or("cannot locate profiles because HOME is not set")?.join("barnabas/profiles");
    let file = profiles.join(format!("{name}.properties"));
    if file.exists() {
        return Ok(file);
    }
    let others = match profiles_in(&profiles).as_slice() {
        [] => "create it as a client properties file with bootstrap.servers".to_owned(),
        others => format!("available profiles: {}", others.join(", ")),
    };
    Err(format!("profile {name} does not exist ({}); {others}", file.display()))
}

fn profiles_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let name = |entry: fs::DirEntry| {
        entry.file_name().to_str()?.strip_suffix(".properties").map(str::to_owned)
    };
    let mut names: Vec<String> = entries.filter_map(name).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        nodes: NodesArgs,
    }

    /// Returns the selected addresses and file name, assuming that the file has `bootstrap.servers=file:1`.
    fn chosen(home: &Path, words: &str, variables: &[(&str, &str)]) -> String {
        let args = Line::parse_from(["x"].into_iter().chain(words.split_whitespace())).nodes;
        let variable = |name: &str| {
            let home = ("XDG_CONFIG_HOME", home.to_str()?);
            let found = variables.iter().chain([&home]).find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let selection = match select(&args, variable) {
            Ok(selection) => selection,
            Err(message) => return message,
        };
        let settings = [("bootstrap.servers".to_owned(), "file:1".to_owned())];
        let settings = if selection.file.is_some() { &settings[..] } else { &[] };
        let file = selection.file.as_deref().and_then(Path::file_stem).unwrap_or_default();
        let addresses = selection.addresses(settings).unwrap_or_default().join("+");
        format!("{addresses} {}", file.display())
    }

    #[test]
    fn arguments_override_variables_and_profile_stays_with_its_cluster() {
        let home = tempfile::tempdir().unwrap();
        let profiles = home.path().join("barnabas/profiles");
        fs::create_dir_all(&profiles).unwrap();
        for name in ["castle", "inn"] {
            fs::write(profiles.join(format!("{name}.properties")), "").unwrap();
        }
        let variables = [
            (BOOTSTRAP_VARIABLE, "variable:1"),
            (COMMAND_CONFIG_VARIABLE, "/c.properties"),
            (PROFILE_VARIABLE, "castle"),
        ];
        let [bootstrap, config, profile] = variables;
        for (words, variables, expected) in [
            ("", &[][..], " "),
            ("", &[bootstrap], "variable:1 "),
            ("", &[bootstrap, config], "variable:1 c"),
            ("", &[config], "file:1 c"),
            ("", &variables, "file:1 castle"),
            ("-b a:1,b:1", &[], "a:1+b:1 "),
            ("-b a:1", &[profile], "a:1 "),
            ("-b a:1", &variables, "a:1 c"),
            ("--profile inn", &variables, "file:1 inn"),
            ("--profile inn -b a:1", &variables, "a:1 inn"),
            ("--command-config d.properties", &variables, "file:1 d"),
        ] {
            assert_eq!(chosen(home.path(), words, variables), expected, "{words} {variables:?}");
        }
        let missing = chosen(home.path(), "--profile out", &[]);
        assert!(missing.ends_with("available profiles: castle, inn"), "{missing}");
        assert!(chosen(home.path(), "--profile ../x", &[]).contains("use --command-config"));
    }
}
