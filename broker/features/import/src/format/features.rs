//! The feature levels that `--release-version` and `--feature` select, as in Kafka 4.4.0 (KIP-1022).

use std::collections::BTreeMap;
use std::sync::Arc;

use controller::image::features::{
    GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};
use controller::state::features::{
    METADATA_VERSION_LATEST, METADATA_VERSION_MIN, SUPPORTED, is_always_enabled,
};

use super::FormatError;

pub(super) const KRAFT_VERSION: &str = "kraft.version";
const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// The names of the `metadata.version` levels, starting with [`METADATA_VERSION_MIN`].
const RELEASES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// Each entry is a feature, a level, and the first `metadata.version` that has this level by default.
const DEFAULTS: [(&str, i16, i16); 7] = [
    (KRAFT_VERSION, 1, 21),
    (GROUP_VERSION, 1, 22),
    (TRANSACTION_VERSION, 2, 24),
    (ELR_VERSION, 1, 26),
    (SHARE_VERSION, 1, 28),
    (STREAMS_VERSION, 1, 29),
    (SHARE_VERSION, 2, 31),
];

/// Parses the value of `--feature`.
pub(super) fn parse_level(text: &str) -> Result<(&str, i16), FormatError> {
    let is_supported =
        |(name, level): &(&str, i16)| match SUPPORTED.iter().find(|known| known.name == *name) {
            Some(known) => (known.min..=known.max).contains(level),
            None => is_always_enabled(name) && (0..=1).contains(level),
        };
    let parsed =
        text.split_once('=').and_then(|(name, level)| Some((name, level.parse::<i16>().ok()?)));
    parsed.filter(is_supported).ok_or_else(|| FormatError::Value {
        option: "--feature",
        value: text.to_owned(),
        expected: "a feature and a level of Kafka 4.4, such as group.version=1",
    })
}

/// Returns the `metadata.version` of a release such as `4.0`, `4.0.1` or `4.0-IV1`.
fn parse_release(text: &str) -> Result<i16, FormatError> {
    let wanted = text.split('.').take(2).collect::<Vec<_>>().join(".");
    let matches = |name: &str| name == wanted || name.split('-').next() == Some(wanted.as_str());
    let levels = (METADATA_VERSION_MIN..).zip(RELEASES).filter(|(_, name)| matches(name));
    levels.map(|(level, _)| level).max().ok_or_else(|| FormatError::Value {
        option: "--release-version",
        value: text.to_owned(),
        expected: "a Kafka release from 3.3 to 4.4",
    })
}

fn release_name(level: i16) -> &'static str {
    let found = (METADATA_VERSION_MIN..).zip(RELEASES).find(|(known, _)| *known == level);
    found.map_or("", |(_, name)| name)
}

/// Returns the output of `kafka-storage version-mapping`.
///
/// # Errors
/// The release is unknown.
pub fn version_mapping(release: Option<&str>) -> Result<String, FormatError> {
    let release = release.unwrap_or(release_name(METADATA_VERSION_LATEST));
    let version = parse_release(release)?;
    let mut text = format!("{METADATA_VERSION}={version} ({release})\n");
    let names = [
        KRAFT_VERSION,
        TRANSACTION_VERSION,
        GROUP_VERSION,
        ELR_VERSION,
        SHARE_VERSION,
        STREAMS_VERSION,
    ];
    for name in names {
        let defaults = DEFAULTS.iter().filter(|(it, _, since)| *it == name && *since <= version);
        text += &format!("{name}={}\n", defaults.map(|(_, level, _)| *level).max().unwrap_or(0));
    }
    Ok(text)
}

/// Returns the output of `kafka-storage feature-dependencies` for one `NAME=LEVEL`.
///
/// # Errors
/// The feature or the level is unknown.
pub fn dependencies(feature: &str) -> Result<String, FormatError> {
    Ok(match parse_level(feature)? {
        (ELR_VERSION, 1) => format!("{feature} requires:\n    {METADATA_VERSION}=23 (4.0-IV1)\n"),
        (METADATA_VERSION, level) => {
            format!("{feature} ({}) has no dependencies.\n", release_name(level))
        }
        _ => format!("{feature} has no dependencies.\n"),
    })
}

/// Returns the levels of a new cluster, or an empty list if neither option is given.
pub(super) fn resolve(
    release: Option<&str>,
    given: &BTreeMap<&str, i16>,
) -> Result<Vec<(Arc<str>, i16)>, FormatError> {
    let version = match (release, given.get(METADATA_VERSION)) {
        (None, None) if given.is_empty() => return Ok(Vec::new()),
        (None, level) => level.copied().unwrap_or(METADATA_VERSION_LATEST),
        (Some(release), None) => parse_release(release)?,
        (Some(_), Some(_)) => {
            let reason =
                "--release-version and --feature both set metadata.version. Remove one of them";
            return Err(FormatError::Conflict(reason));
        }
    };
    let mut levels = BTreeMap::from([(METADATA_VERSION, version)]);
    let defaults = DEFAULTS.into_iter().filter(|(_, _, since)| *since <= version);
    levels.extend(defaults.map(|(name, level, _)| (name, level)));
    levels.extend(given.clone());
    levels.retain(|name, level| *level > 0 && !is_always_enabled(name));
    Ok(levels.into_iter().map(|(name, level)| (name.into(), level)).collect())
}

#[cfg(test)]
mod tests {
    use crate::format::FormatOptions;

    /// The expected levels are those that `kafka-storage.sh format` of Kafka 4.4.0 prints.
    #[test]
    fn selects_the_same_levels_as_kafka() {
        for (args, expected) in [
            ("-r 3.3", "metadata=7"),
            ("-r 3.7-IV1", "metadata=16"),
            ("-r 4.0.1", "group=1 metadata=25 transaction=2"),
            ("-r 4.2", "group=1 metadata=29 share=1 streams=1 transaction=2"),
            ("-r 4.4-IV0", "group=1 metadata=31 share=2 streams=1 transaction=2"),
            ("-r 4.4", "group=1 metadata=33 share=2 streams=1 transaction=2"),
            ("-f metadata.version=20", "metadata=20"),
            ("-f group.version=0", "metadata=33 share=2 streams=1 transaction=2"),
            ("-r 3.7 -f share.version=2", "metadata=19 share=2"),
        ] {
            let levels = FormatOptions::parse(args.split(' ')).unwrap().features;
            let found: Vec<_> =
                levels.iter().map(|(name, level)| format!("{name}={level}")).collect();
            assert_eq!(found.join(" ").replace(".version", ""), expected, "{args}");
        }
    }
}
