//! `barnabas doctor`: diagnoses a cluster, a node's config file and its machine, with a fix for each problem.
//!
//! Each check collects data and then evaluates it into [`Finding`]s with a pure function. Skipped checks are reported,
//! so that missing output is not mistaken for health.

mod addresses;
mod clocks;
mod disks;
mod finding;
mod groups;
mod machine;
mod partitions;
mod settings;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_client::Security;
use broker_client::admin;
use clap::Args;

use self::finding::{Check, Finding, Report};
use super::access::Asked;
use super::cluster::asking;
use super::cluster::view::ClusterView;
use super::failure::{Failure, Kind};
use super::running::{self, Here};
use super::session::{ClusterArgs, OutputArgs, run_apart};

/// The timeout for the first requests to the cluster.
const FIRST_LOOK: Duration = Duration::from_secs(5);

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
            let judged = settings::look(file, environment);
            report.findings.extend(judged.findings);
            log_dirs = judged.log_dirs;
        }
        // An explicitly selected cluster may run on other machines.
        if !self.cluster.reach().nodes().are_named() {
            for Here { process, log_dirs: of_node } in running::here(Path::new("/proc")) {
                report.findings.extend(machine::look(&process));
                log_dirs.extend(of_node);
            }
        }
        // Skip missing directories, which the first startup creates.
        let log_dirs: BTreeSet<PathBuf> =
            log_dirs.iter().filter_map(|path| path.canonicalize().ok()).collect();
        log_dirs.iter().for_each(|path| report.add(Check::Disks, disks::look_here(path)));
        match self.cluster.reach().nodes().find() {
            Ok(asked) => self.examine_cluster(&asked, &mut report)?,
            Err(why) if self.file.is_some() => report.leave_out(Check::Cluster, why),
            Err(why) => return Err(Failure::new(why)),
        }
        self.output.show(&report)?;
        match report.problems() {
            0 => Ok(()),
            1 => Err(unhealthy("found 1 problem")),
            many => Err(unhealthy(&format!("found {many} problems"))),
        }
    }

    fn examine_cluster(&self, asked: &[Asked], report: &mut Report) -> Result<(), Failure> {
        let looked = run_apart(async || asking::ask(self.cluster.reach(), FIRST_LOOK).await);
        let view = match looked {
            Ok(view) => view,
            Err(why) => {
                report.findings.push(Finding::problem(Check::Cluster, why.to_string()));
                return Ok(());
            }
        };
        report.findings.extend(partitions::judge(&view));
        report.findings.extend(clocks::judge(view.ahead_ms));
        // All targets belong to the same cluster and listener, so they share their security settings.
        let security = asked.first().map(|one| one.access.clone().security()).unwrap_or_default();
        run_apart(async || self.examine_brokers(&view, &security, report).await)
    }

    /// Runs the checks that connect to each broker at its advertised address.
    async fn examine_brokers(
        &self,
        view: &ClusterView,
        security: &Security,
        report: &mut Report,
    ) -> Result<(), Failure> {
        if self.cluster.reach().follows_advertised() {
            let unreached = addresses::look(view, security).await;
            if !unreached.is_empty() {
                report.findings.extend(unreached);
                let why = "some brokers are unreachable from this machine";
                report.leave_out(Check::Disks, why);
                report.leave_out(Check::Groups, why);
                return Ok(());
            }
        }
        let cluster = self.cluster.connect().await?;
        let of_brokers = admin::disks::of_brokers(&cluster, cluster.brokers()).await;
        if of_brokers.values().any(Vec::is_empty) {
            report.leave_out(
                Check::Disks,
                "some brokers did not report their log directories, which requires Describe on the cluster",
            );
        }
        report.findings.extend(disks::judge(&of_brokers));
        match groups::look(&cluster).await {
            Ok(found) => report.findings.extend(found),
            Err(why) => report.leave_out(Check::Groups, why.to_string()),
        }
        Ok(())
    }
}

fn unhealthy(message: &str) -> Failure {
    Failure::of_kind(Kind::Unhealthy, message)
}
