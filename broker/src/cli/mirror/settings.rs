//! The options that select topics and define a mirror.

use broker_admin::configs::units;
use broker_client::json_api::mirror::{Selection, Settings};
use clap::Args;
use node_common::pattern::Pattern;

use crate::cli::failure::Failure;
use crate::cli::pattern_list::split_lists;
use crate::cli::session::parse_config;

#[derive(Debug, Args)]
pub(super) struct TopicsArgs {
    /// Select the topics whose whole name matches. May be repeated, or list patterns with commas [default: all].
    #[arg(long, value_name = "REGEX")]
    topics: Vec<String>,
    /// Omit the topics whose whole name matches. May be repeated, or list patterns with commas.
    #[arg(long, value_name = "REGEX")]
    exclude: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    #[command(flatten)]
    selected: TopicsArgs,
    /// Sync the committed offsets of the groups whose whole name matches. May be repeated, or list patterns with commas [default: all].
    #[arg(long, value_name = "REGEX")]
    groups: Vec<String>,
    /// Omit the groups whose whole name matches. May be repeated, or list patterns with commas.
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Vec<String>,
    /// Copy all ACLs, which gives the administrators of the source control of this cluster.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    acls: Option<bool>,
    /// Limit the bytes per second of the whole mirror, such as 50MB. 0 removes the limit.
    #[arg(long, value_name = "BYTES", value_parser = parse_rate)]
    rate_limit: Option<u64>,
    /// Override a config of the mirror topics, such as remote.storage.enable=true. May be repeated.
    #[arg(long, visible_alias = "config", value_name = "KEY=VALUE", value_parser = parse_config)]
    set: Vec<(String, String)>,
    /// The replication factor of new mirror topics [default: the source's, but at least this cluster's default].
    #[arg(long, visible_alias = "replication-factor", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Suspend the copying, until --paused=false. The topics stay read-only.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    paused: Option<bool>,
}

fn parse_rate(text: &str) -> Result<u64, String> {
    let plain = units::to_plain("mirror.bytes.per.second", text);
    plain.parse().map_err(|_| "expected bytes per second, such as 500000, 50MB or 1GiB".to_owned())
}

/// Returns a function that tests whether a name is selected.
pub(super) fn matcher(selection: &Selection) -> Result<impl Fn(&str) -> bool + use<>, Failure> {
    let compile = |patterns: &[String]| {
        let one = |pattern: &String| {
            Pattern::new(pattern)
                .map_err(|error| Failure::usage(format!("invalid pattern {pattern}: {error}")))
        };
        patterns.iter().map(one).collect::<Result<Vec<_>, _>>()
    };
    let include = compile(&selection.include)?;
    let exclude = compile(&selection.exclude)?;
    Ok(move |name: &str| {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(name));
        (include.is_empty() || any(&include)) && !any(&exclude)
    })
}

impl TopicsArgs {
    pub(super) fn selection(&self) -> Selection {
        Selection { include: split_lists(&self.topics), exclude: split_lists(&self.exclude) }
    }
}

impl SettingsArgs {
    /// Replaces the settings for which an option was given.
    pub(super) fn apply_to(&self, mut settings: Settings) -> Settings {
        for (given, patterns) in [
            (&self.selected.topics, &mut settings.topics.include),
            (&self.selected.exclude, &mut settings.topics.exclude),
            (&self.groups, &mut settings.groups.include),
            (&self.exclude_groups, &mut settings.groups.exclude),
        ] {
            if !given.is_empty() {
                *patterns = split_lists(given);
            }
        }
        settings.sync_acls = self.acls.unwrap_or(settings.sync_acls);
        settings.bytes_per_second =
            self.rate_limit.or(settings.bytes_per_second).filter(|rate| *rate > 0);
        settings.configs.extend(self.set.iter().cloned());
        settings.is_paused = self.paused.unwrap_or(settings.is_paused);
        settings.replication_factor = self.replicas.or(settings.replication_factor);
        settings
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: SettingsArgs,
    }

    #[test]
    fn options_change_only_their_own_settings() {
        let parse = |line: &str| Line::try_parse_from(line.split(' ')).unwrap().args;
        let args = parse("create --topics a{1,2} --acls --rate-limit 5MB --set retention.ms=1s");
        let created = args.apply_to(Settings::default());
        assert_eq!(created.topics.include, ["a{1,2}"]);
        assert_eq!((created.sync_acls, created.bytes_per_second), (true, Some(5_000_000)));
        assert_eq!(created.configs["retention.ms"], "1000");
        assert_eq!(parse("alter").apply_to(created.clone()), created);
        let altered = parse("alter --acls=false --rate-limit 0").apply_to(created.clone());
        assert_eq!(altered, Settings { sync_acls: false, bytes_per_second: None, ..created });
    }
}
