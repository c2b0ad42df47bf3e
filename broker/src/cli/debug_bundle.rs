//! `barnabas debug-bundle`: writes the state of a cluster to an archive, for a bug report.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use broker_admin::debug_bundle::{self, Bundle};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;

use super::failure::Failure;
use super::output::print_stderr;
use super::session::ClusterArgs;
use super::style::print_done;

/// The directory in the archive.
const ROOT: &str = "barnabas-debug";

#[derive(Debug, Args)]
pub(super) struct DebugBundleArgs {
    /// The archive, which must not exist yet [default: barnabas-debug-TIME.tar.gz].
    file: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DebugBundleArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let now = Timestamp::now();
        let default = || format!("{ROOT}-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into();
        let path = self.file.clone().unwrap_or_else(default);
        let bundle = self.cluster.run(async |cluster| {
            Ok(debug_bundle::collect(&cluster, self.cluster.timeout()).await?)
        })?;
        let failed = |error| {
            Failure::new(format!(
                "cannot write {}: {error}; pass another file name",
                path.display()
            ))
        };
        let file =
            File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
        write(&bundle, file, now).inspect_err(|_| drop(fs::remove_file(&path))).map_err(failed)?;
        bundle.errors.iter().for_each(|error| print_stderr(&format!("the bundle lacks {error}")));
        print_done(&format!(
            "Wrote {}. It has no secrets and no records, but it names hosts, topics, groups and users.",
            path.display()
        ));
        Ok(())
    }
}

fn write(bundle: &Bundle, file: File, now: Timestamp) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in &bundle.files {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(now.as_second().unsigned_abs());
        archive.append_data(&mut header, format!("{ROOT}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
