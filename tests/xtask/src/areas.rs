//! The areas of `./test AREA`: the crates, and the modules of the end-to-end tests.

use crate::selection;
use crate::shell::{Result, Shell, root};
use crate::suites::{ECOSYSTEM, with_test_threads};

/// A part of the tests that is built incrementally, with debug assertions.
pub(crate) enum Area {
    Crate(String),
    Module(String),
}

impl Area {
    /// Returns the area with this name. A module takes precedence over a crate.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let module = modules().into_iter().find(|module| module == name);
        let is_named = |it: &String| it == name || it.strip_prefix("broker-") == Some(name);
        module.map(Self::Module).or_else(|| crates().into_iter().find(is_named).map(Self::Crate))
    }

    /// Runs the tests of this area whose names contain `filter`.
    pub(crate) fn test(&self, shell: &Shell, filter: Option<&str>) -> Result {
        shell.stage("build");
        let targets = match self {
            Self::Crate(name) => format!("--locked --package {name} --tests"),
            Self::Module(_) => "--locked --workspace --test it".to_owned(),
        };
        match self {
            // Built alone, the binary would enable other features of its dependencies, and they would be compiled twice.
            Self::Module(_) => {
                shell.run(&mut shell.cargo(&format!("build {targets} --bin barnabas")))?
            }
            Self::Crate(name) if name == "bench" => {
                shell.run(&mut shell.cargo("build --locked"))?
            }
            Self::Crate(_) => {}
        }
        let cargo = || with_test_threads(shell.cargo(&format!("test {targets}")), 1);
        shell.run(cargo().arg("--no-run"))?;
        let mut names = selection::list(shell, &cargo, &[])?;
        if let Self::Module(module) = self {
            // A module's ecosystem tests run only if a filter selects them.
            names.retain(|name| {
                name.split("::").next() == Some(module)
                    && (filter.is_some() || !name.contains(ECOSYSTEM))
            });
        }
        shell.stage("tests");
        shell.run(&mut selection::command(shell, &cargo, names, filter)?)
    }
}

/// Returns the crates that have unit tests.
pub(crate) fn crates() -> Vec<String> {
    let manifest = read("Cargo.toml");
    let local = manifest.lines().filter_map(|line| line.split_once(" = { path = "));
    let names = local.map(|(name, _)| name).filter(|name| *name != "protobuf-build");
    names.chain(["broker", "bench", "tidy", "xtask"]).map(str::to_owned).collect()
}

/// Returns the top-level modules of the end-to-end tests.
pub(crate) fn modules() -> Vec<String> {
    let main = read("tests/tests/it/main.rs");
    let names = main.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
    names.map(str::to_owned).collect()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_hides_the_short_name_of_a_crate() {
        assert!(matches!(Area::named("security"), Some(Area::Module(_))));
        assert!(matches!(Area::named("broker-security"), Some(Area::Crate(_))));
        assert!(matches!(Area::named("quota"), Some(Area::Crate(name)) if name == "broker-quota"));
        assert!(Area::named("secur").is_none());
    }
}
