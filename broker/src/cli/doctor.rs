//! `barnabas doctor`: diagnoses a cluster, a node's config file and its machine, with a fix for each problem.
//!
//! The checks that need only a client are in [`doctor`]. This module adds those that depend on this machine.

mod addresses;
mod disks;
mod machine;
mod node_items;
mod production;
mod restart;
mod settings;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_admin::doctor::checklist::{ClusterConfigs, ClusterFacts};
use broker_admin::doctor::{self, Check, Finding, Level, NotChecked, Report};
use broker_admin::status::ClusterView;
use broker_client::Security;
use clap::Args;
use node_common::sort::CollectBTree as _;
use node_common::terminal;

use self::node_items::NodeFacts;
use self::production::Checklist;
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
    /// Also check each item of the production checklist, for the cluster, for the node in FILE and for the nodes on this
    /// machine. The exit code is 3 if an item has a problem, and otherwise 1 if an item could not be checked.
    #[arg(long)]
    production: bool,
    /// Omit the problems of applications, such as a stopped consumer. Use it for the check in a rolling restart.
    #[arg(long)]
    cluster_only: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DoctorArgs {
    pub(super) fn run(self, environment: Vec<(String, String)>) -> Result<(), Failure> {
        let mut report = Report::default();
        let nodes = self.examine_machine(environment, &mut report)?;
        let cluster = match self.cluster.reach().nodes().find() {
            Ok(targets) => self.examine_cluster(&targets, &mut report)?,
            Err(reason) if self.file.is_some() => {
                report.skip(Check::Cluster, reason);
                None
            }
            Err(reason) => return Err(Failure::new(reason)),
        };
        if self.cluster_only {
            report.findings.retain(|it| it.level != Level::Application && it.check != Check::Lag);
        }
        let application_problems = report.count(Level::Application);
        if !self.production {
            self.output.show(&report)?;
            require_no_problems(report.count(Level::Problem))?;
            return require_healthy_applications(application_problems);
        }
        let checklist = Checklist::new(cluster.as_ref(), &nodes, report);
        self.output.show(&checklist)?;
        require_no_problems(checklist.problems())?;
        match checklist.is_complete() {
            true => require_healthy_applications(application_problems),
            false => Err(Failure::new("some items of the checklist could not be checked")),
        }
    }

    /// Checks the config file and the local nodes. Returns the node of the file, followed by the local nodes.
    fn examine_machine(
        &self,
        environment: Vec<(String, String)>,
        report: &mut Report,
    ) -> Result<Vec<NodeFacts>, Failure> {
        let mut nodes = Vec::new();
        if let Some(file) = self.file.clone() {
            if !file.exists() && file.to_string_lossy().contains(':') {
                return Err(Failure::usage(format!(
                    "file {0} does not exist; to specify a broker, use -b {0}",
                    file.display()
                )));
            }
            let checked = settings::check(file, environment);
            report.findings.extend(checked.findings);
            nodes.extend(checked.config.map(|config| NodeFacts { config, directory: ".".into() }));
        }
        // An explicitly selected cluster may run on other machines.
        if !self.cluster.reach().nodes().is_explicit() {
            for NodeProcess { process, directory, config, file } in
                local_node::processes(Path::new("/proc"))
            {
                report.findings.extend(machine::check(&process));
                if self.production && file.is_some_and(|file| restart::is_needed(&process, &file)) {
                    let message = format!(
                        "the config file of node {} has changed since its start, so its items may not \
                         describe the running node; restart it",
                        config.node_id.0
                    );
                    report.findings.push(Finding::problem(Check::Config, message));
                }
                nodes.push(NodeFacts { config, directory });
            }
        }
        // Skip missing directories, which the first startup creates.
        let log_dirs = nodes.iter().flat_map(NodeFacts::log_dirs);
        let log_dirs: BTreeSet<PathBuf> =
            log_dirs.filter_map(|path| path.canonicalize().ok()).collect_btree();
        log_dirs.iter().for_each(|path| report.add(Check::Disks, disks::check_local(path)));
        Ok(nodes)
    }

    /// Checks the cluster. Returns `None` if it cannot be described.
    fn examine_cluster(
        &self,
        targets: &[BootstrapTarget],
        report: &mut Report,
    ) -> Result<Option<ClusterFacts>, Failure> {
        let result =
            block_on(async || query::fetch_view(self.cluster.reach(), CONNECT_TIMEOUT).await);
        let view = match result {
            Ok(view) => view,
            Err(reason) => {
                report.findings.push(Finding::problem(Check::Cluster, reason.to_string()));
                return Ok(None);
            }
        };
        let mut own = doctor::evaluate(&view);
        // All targets belong to the same cluster and listener, so they share their security settings.
        let security =
            targets.first().map(|target| target.access.clone().security()).unwrap_or_default();
        let configs = block_on(async || self.examine_brokers(&view, &security, &mut own).await)?;
        report.merge(own.clone());
        Ok(Some(ClusterFacts { view, configs, report: own }))
    }

    /// Runs the checks that connect to each broker at its advertised address. Returns the configs for the checklist.
    async fn examine_brokers(
        &self,
        view: &ClusterView,
        security: &Security,
        report: &mut Report,
    ) -> Result<ClusterConfigs, Failure> {
        if self.cluster.reach().follows_advertised() {
            let unreachable = addresses::check(view, security).await;
            if !unreachable.is_empty() {
                report.findings.extend(unreachable);
                let reason = "some brokers are unreachable from this machine";
                for check in doctor::BROKER_CHECKS {
                    report.skip(check, reason);
                }
                return Ok(ClusterConfigs::unavailable(reason));
            }
        } else if self.production {
            report.skip(
                Check::Addresses,
                "--map and --via-bootstrap replace the advertised addresses",
            );
        }
        let cluster = self.cluster.connect().await?;
        let timeout = self.cluster.timeout();
        report.merge(doctor::check_brokers(&cluster, timeout).await);
        Ok(match self.production {
            true => ClusterConfigs::read(&cluster, view, timeout).await,
            false => ClusterConfigs::unavailable("--production is not set"),
        })
    }
}

impl Printable for Report {
    fn text(&self) -> String {
        if self.findings.is_empty() && self.not_checked.is_empty() {
            return Style::Good.paint("No problems found.") + "\n";
        }
        let mut lines = Vec::new();
        for (level, style) in [
            (Level::Problem, Style::Bad),
            (Level::Application, Style::Bad),
            (Level::Advice, Style::Warning),
        ] {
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

fn require_no_problems(problems: usize) -> Result<(), Failure> {
    let message = match problems {
        0 => return Ok(()),
        1 => "found 1 problem".to_owned(),
        many => format!("found {many} problems"),
    };
    Err(Failure::of_kind(FailureKind::Unhealthy, message))
}

fn require_healthy_applications(problems: usize) -> Result<(), Failure> {
    if problems == 0 {
        return Ok(());
    }
    let message = format!("found no problem in the cluster, but {problems} in its applications");
    Err(Failure::of_kind(FailureKind::UnhealthyApplication, message))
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
        report.findings.push(Finding::application(Check::Groups, "lag"));
        assert_eq!(report.count(Level::Problem), 0);
        report.findings.push(Finding::problem(Check::Disks, "full"));
        assert_eq!(report.count(Level::Problem), 1);
        let text = "problem: full\napplication: lag\nadvice: swap\nnot checked: disks: denied\n";
        assert_eq!(report.text(), text);
        let json = serde_json::to_string(&report).unwrap();
        assert!(
            json.contains(r#"{"level":"application","check":"groups","message":"lag"}"#),
            "{json}"
        );
    }
}
