//! Suggests the closest known name for a mistyped one.

/// Returns the candidate closest to `typed`. At most one edit per four characters (and four in total) is allowed, so
/// that unrelated names are not suggested.
pub fn nearest<'a>(typed: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let limit = typed.chars().count().div_ceil(4).min(4);
    candidates
        .filter(|candidate| candidate.len().abs_diff(typed.len()) <= limit)
        .map(|candidate| (strsim::osa_distance(typed, candidate), candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_key_only_for_close_match() {
        let keys = ["num.partitions", "log.dirs", "log.dir", "listeners"];
        let near = |typed| nearest(typed, keys.into_iter());
        assert_eq!(near("num.partitons"), Some("num.partitions"));
        assert_eq!(near("num.partitoins"), Some("num.partitions"));
        assert_eq!(near("log.dirss"), Some("log.dirs"));
        assert_eq!(near("listener"), Some("listeners"));
        assert_eq!(near("confluent.license"), None);
        assert_eq!(near(""), None);
    }
}
