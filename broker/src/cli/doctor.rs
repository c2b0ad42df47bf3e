//! `barnabas doctor`: diagnoses a cluster, a node's config file and its machine, with a fix for each problem.
//!
//! The checks that need only a client are in [`doctor`]. This module adds those that depend on this machine.

mod addresses;
mod disks;
mod machine;
mod settings;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_admin::doctor::{self, Check, Finding, Level, NotChecked, Report};
use broker_admin::status::ClusterView;
use broker_client::Security;
use clap::Args;
use node_common::sort::CollectBTree as _;
use node_common::terminal;

use super::access::BootstrapTarget;
use super::cluster::query;
use super::failure::{Failure, FailureKind};
use super::local_node::{self, NodeProcess};
use super::session::{ClusterArgs, OutputArgs, Printable, block_on};
use super::style::Style;

/// The timeout for the first requests to the cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct DoctorArgs {
    /// The server.properties file of a node that runs, or will run, on this machine.
    file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DoctorArgs {
    pub(super) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let mut report = Report::default();
        let mut log_dirs = Vec::new();
        if let Some(file) = self.file.clone() {
            if !file.exists() && file.to_string_lossy().contains(':') {
                return Err(Failure::usage(format!(
                    "file {0} does not exist; to specify a broker, use -b {0}",
                    file.display()
                )));
            }
            let checked = settings::check(file, environment);
            report.findings.extend(checked.findings);
            log_dirs = checked.log_dirs;
        }
        // An explicitly selected cluster may run on other machines.
        if !self.cluster.reach().nodes().is_explicit() {
            for NodeProcess { process, log_dirs: node_dirs } in
                local_node::processes(Path::new("/proc"))
            {
                report.findings.extend(machine::check(&process));
                log_dirs.extend(node_dirs);
            }
        }
        // Skip missing directories, which the first startup creates.
        let log_dirs: BTreeSet<PathBuf> =
            log_dirs.iter().filter_map(|path| path.canonicalize().ok()).collect_btree();
        log_dirs.iter().for_each(|path| report.add(Check::Disks, disks::check_local(path)));
        match self.cluster.reach().nodes().find() {
            Ok(targets) => self.examine_cluster(&targets, &mut report)?,
            Err(reason) if self.file.is_some() => report.skip(Check::Cluster, reason),
            Err(reason) => return Err(Failure::new(reason)),
        }
        self.output.show(&report)?;
        match report.problems() {
            0 => Ok(()),
            1 => Err(unhealthy("found 1 problem")),
            many => Err(unhealthy(&format!("found {many} problems"))),
        }
    }

    fn examine_cluster(
        &self,
        targets: &[BootstrapTarget],
        report: &mut Report,
    ) -> Result<(), Failure> {
        let result =
            block_on(async || query::fetch_view(self.cluster.reach(), CONNECT_TIMEOUT).await);
        let view = match result {
            Ok(view) => view,
            Err(reason) => {
                report.findings.push(Finding::problem(Check::Cluster, reason.to_string()));
                return Ok(());
            }
        };
        report.merge(doctor::evaluate(&view));
        // All targets belong to the same cluster and listener, so they share their security settings.
        let security =
            targets.first().map(|target| target.access.clone().security()).unwrap_or_default();
        block_on(async || self.examine_brokers(&view, &security, report).await)
    }

    /// Runs the checks that connect to each broker at its advertised address.
    async fn examine_brokers(
        &self,
        view: &ClusterView,
        security: &Security,
        report: &mut Report,
    ) -> Result<(), Failure> {
        if self.cluster.reach().follows_advertised() {
            let unreachable = addresses::check(view, security).await;
            if !unreachable.is_empty() {
                report.findings.extend(unreachable);
                let reason = "some brokers are unreachable from this machine";
                for check in doctor::BROKER_CHECKS {
                    report.skip(check, reason);
                }
                return Ok(());
            }
        }
        let cluster = self.cluster.connect().await?;
        report.merge(doctor::check_brokers(&cluster, self.cluster.timeout()).await);
        Ok(())
    }
}

impl Printable for Report {
    fn text(&self) -> String {
        if self.findings.is_empty() && self.not_checked.is_empty() {
            return Style::Good.paint("No problems found.") + "\n";
        }
        let mut lines = Vec::new();
        for (level, style) in [(Level::Problem, Style::Bad), (Level::Advice, Style::Warning)] {
            let label = style.paint(<&str>::from(level));
            let findings = self.findings.iter().filter(|finding| finding.level == level);
            lines.extend(
                findings
                    .map(|finding| format!("{label}: {}\n", terminal::escape(&finding.message))),
            );
        }
        for NotChecked { check, reason } in &self.not_checked {
            let reason = terminal::escape(reason);
            lines.push(format!("not checked: {}: {reason}\n", <&str>::from(*check)));
        }
        lines.concat()
    }
}

fn unhealthy(message: &str) -> Failure {
    Failure::of_kind(FailureKind::Unhealthy, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_problems_first_and_reports_skipped_checks() {
        let mut report = Report::default();
        assert_eq!(report.text(), "No problems found.\n");
        report.findings.push(Finding::advice(Check::Machine, "swap"));
        report.add(Check::Disks, Err("denied".to_owned()));
        assert_eq!(report.problems(), 0);
        report.findings.push(Finding::problem(Check::Groups, "lag"));
        assert_eq!(report.problems(), 1);
        assert_eq!(report.text(), "problem: lag\nadvice: swap\nnot checked: disks: denied\n");
        let json = serde_json::to_string(&report).unwrap();
        assert!(json.contains(r#"{"level":"problem","check":"groups","message":"lag"}"#), "{json}");
    }
}
