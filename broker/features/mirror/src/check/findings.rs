//! Collects findings, and combines those that differ only in the affected topic, group or user.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::ClusterError;
use broker_client::json_api::mirror::check::{CheckFinding, FindingKind, Severity};
use protocol_codec::ErrorCode;

/// The maximum number of names in one finding.
const NAMES_MAX: usize = 100;

/// The affected names for each text. A finding about the whole cluster is added with an empty name.
#[derive(Debug, Default)]
pub(super) struct Findings(BTreeMap<(Severity, FindingKind, String), BTreeSet<String>>);

impl Findings {
    pub(super) fn blocker(&mut self, kind: FindingKind, text: &str, name: &str) {
        self.add(Severity::Blocker, kind, text, name);
    }

    pub(super) fn unknown(&mut self, kind: FindingKind, text: &str, name: &str) {
        self.add(Severity::Unknown, kind, text, name);
    }

    pub(super) fn warning(&mut self, kind: FindingKind, text: &str, name: &str) {
        self.add(Severity::Warning, kind, text, name);
    }

    pub(super) fn note(&mut self, kind: FindingKind, text: &str, name: &str) {
        self.add(Severity::Note, kind, text, name);
    }

    fn add(&mut self, severity: Severity, kind: FindingKind, text: &str, name: &str) {
        self.0.entry((severity, kind, text.to_owned())).or_default().insert(name.to_owned());
    }

    /// Returns the result of a step, or reports that `subject` was not checked and returns the default value.
    pub(super) fn or_incomplete<T: Default>(
        &mut self,
        subject: &str,
        result: Result<T, ClusterError>,
    ) -> T {
        result.inspect_err(|error| self.incomplete(subject, error)).unwrap_or_default()
    }

    fn incomplete(&mut self, subject: &str, error: &ClusterError) {
        if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) {
            let advice = "the check is incomplete; grant Describe and DescribeConfigs on the cluster to include";
            self.unknown(FindingKind::Permission, advice, subject);
        } else {
            let text = format!("cannot check {subject}: {error}; fix that, and repeat the check");
            self.unknown(FindingKind::Source, &text, "");
        }
    }

    /// Returns the findings, the most severe ones first.
    pub(super) fn finish(self) -> Vec<CheckFinding> {
        let mut findings = Vec::new();
        for ((severity, kind, text), names) in self.0 {
            let listed =
                Vec::from_iter(names.iter().take(NAMES_MAX).map(String::as_str)).join(", ");
            let message = match names.len().saturating_sub(NAMES_MAX) {
                0 if listed.is_empty() => text,
                0 => format!("{text}: {listed}"),
                more => format!("{text}: {listed} and {more} more"),
            };
            findings.push(CheckFinding { severity, kind, message });
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combines_names_and_lists_blockers_first() {
        let mut findings = Findings::default();
        findings.note(FindingKind::Permission, "general", "");
        for number in 0..NAMES_MAX + 2 {
            findings.blocker(FindingKind::Source, "offline", &format!("t{number:03}"));
        }
        let [first, second] = <[CheckFinding; 2]>::try_from(findings.finish()).unwrap();
        assert!(first.message.starts_with("offline: t000, t001"), "{first:?}");
        assert!(first.message.ends_with("t099 and 2 more"), "{first:?}");
        assert_eq!(second.message, "general");
    }
}
