//! `barnabas schema copy`: copies another registry.
//!
//! Every copy first runs on a registry in memory that has the cluster's schemas and limits, and the user's permissions. It
//! therefore fails before it changes anything, and `--dry-run` applies the same rules as the cluster.

use std::cell::RefCell;
use std::collections::BTreeSet;

use broker_admin::schemas::copy::{Destination, Export, stored_versions};
use broker_admin::schemas::{ClusterSource, response_body, write_access};
use broker_client::cluster::ClusterError;
use broker_client::json_api::registry::{RestResponse, WriteAccess};
use broker_registry::rest::{self, Caller, Limits, Request};
use broker_registry::store::Store;
use broker_registry::subject;
use broker_schema::source::{HttpSource, Source as _, escape};
use broker_security::{Operation, Purpose, Resource};
use clap::Args;
use protocol_codec::ErrorCode;
use serde_json::{Value, json};

use super::{CommonArgs, Shown};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::style::{counted, join_lines, print_done};

/// The limit for a response of another registry, such as its list of subjects.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Args)]
pub(in crate::cli) struct CopyArgs {
    /// The URL of the other registry, such as https://user:password@host.
    #[arg(long, value_name = "URL")]
    from: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl CopyArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let source = HttpSource::with_limit(&self.from, RESPONSE_BYTES_MAX);
        let mut export = Export::read(&source).map_err(|error| Failure::new(error.to_string()))?;
        self.common.cluster.run_threaded(async |cluster| {
            let destination = ClusterSource::new(&cluster, None);
            let mut warnings = export.remove_rejected_settings(&MemoryRegistry::default());
            let subjects = export.used_subjects();
            let topics = subjects.iter().filter_map(|it| subject::topic(it)).map(str::to_owned);
            let access = write_access(&cluster, Vec::from_iter(topics)).await?;
            let mut problems = Vec::from_iter(access.rejection.clone());
            let memory = MemoryRegistry::load(&destination)?.restricted(access);
            memory.load_modes(&destination, &subjects)?;
            let existing = memory.count_existing(&export);
            problems.extend(export.import(&memory)?);
            warnings.extend(memory.unparsed(&export));
            let plan = plan(&export, existing, &warnings, &problems);
            if !problems.is_empty() {
                self.common.output.show(&plan)?;
                let problems = counted(problems.len(), "problem");
                return Err(Failure::new(format!("nothing was copied because of {problems}")));
            }
            if self.confirm.announce(&plan, &self.common.output)? {
                let problems = export.import(&destination)?;
                if !problems.is_empty() {
                    let problems = join_lines(&problems);
                    return Err(
                        Failure::new(format!("the copy is incomplete:\n{problems}")).keep_lines()
                    );
                }
                print_done(&format!("Copied and verified the schemas of {}.", source.name()));
            }
            Ok(())
        })
    }
}

/// Describes the schemas of `builtin` that the registry at `url` does not serve with the same IDs. It blocks.
pub(in crate::cli) fn missing_at(
    url: &str,
    builtin: &ClusterSource,
) -> Result<Vec<String>, Failure> {
    let other = HttpSource::with_limit(url, RESPONSE_BYTES_MAX);
    let export = Export::read(&other).map_err(|error| Failure::new(error.to_string()))?;
    Ok(export.lacks(&MemoryRegistry::load(builtin)?)?)
}

fn plan(export: &Export, existing: usize, warnings: &[String], problems: &[String]) -> Shown {
    let (subjects, versions) = export.counts();
    let new = versions.saturating_sub(existing);
    let mut lines = vec![
        format!("Subjects: {subjects}"),
        format!("Versions to copy: {new} ({existing} already exist)"),
    ];
    lines.extend(warnings.iter().map(|warning| format!("Warning: {warning}")));
    lines.extend(problems.iter().map(|problem| format!("Problem: {problem}")));
    Shown {
        json: json!({"subjects": subjects, "versions": versions, "existing_versions": existing, "warnings": warnings, "problems": problems}),
        text: join_lines(&lines),
    }
}

/// The built-in registry without a cluster.
#[derive(Default)]
struct MemoryRegistry {
    store: RefCell<Store>,
    limits: Limits,
    access: WriteAccess,
}

impl MemoryRegistry {
    /// Returns a registry with the versions of `original`.
    fn load(original: &dyn Destination) -> Result<Self, ClusterError> {
        let registry = Self::default();
        for version in stored_versions(original)? {
            registry.apply(br#"{"keytype":"SCHEMA"}"#, Some(version.to_string().as_bytes()))?;
        }
        Ok(registry)
    }

    /// Loads the global mode of `original`, and the modes of the contexts of `subjects`.
    fn load_modes(
        &self,
        original: &dyn Destination,
        subjects: &BTreeSet<String>,
    ) -> Result<(), ClusterError> {
        let contexts = subjects.iter().map(|it| subject::qualify(subject::split(it).0, ""));
        for scope in contexts.chain([String::new()]).collect::<BTreeSet<_>>() {
            let mode = original.send("GET", &format!("mode/{}", escape(&scope)), &Value::Null)?;
            let key = json!({"keytype": "MODE", "subject": scope}).to_string();
            self.apply(key.as_bytes(), Some(mode.as_bytes()))?;
        }
        Ok(())
    }

    /// Applies the limits and permissions of `access` to later requests.
    fn restricted(self, access: WriteAccess) -> Self {
        // The loaded versions have no owner, so they count only towards the total.
        let limits = Limits {
            max_bytes: self.store.borrow().size() + access.free_bytes,
            max_principal_bytes: access.free_principal_bytes,
            max_batch_bytes: access.max_batch_bytes,
        };
        Self { store: self.store, limits, access }
    }

    fn apply(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), ClusterError> {
        self.store.borrow_mut().apply(key, value).map_err(|error| ClusterError::Rejected {
            code: ErrorCode::UnknownServerError,
            message: Some(format!("the registry returned a malformed record: {error}")),
        })
    }

    /// Returns the number of versions of `export` whose subject already has their ID.
    fn count_existing(&self, export: &Export) -> usize {
        let store = self.store.borrow();
        export.ids().filter(|(subject, id)| store.find_id(subject, *id).is_some()).count()
    }

    /// Describes the versions of `export` that are stored, but cannot be parsed.
    fn unparsed(&self, export: &Export) -> Vec<String> {
        let store = self.store.borrow();
        let describe = |(subject, id): (&str, i32)| {
            let version = store.find_id(subject, id)?;
            let error = store.parsed(version).err()?;
            Some(format!(
                "version {} of {subject} is served as text, but cannot be compared or used to validate records: {error}",
                version.version
            ))
        };
        export.ids().filter_map(describe).collect()
    }
}

impl Destination for MemoryRegistry {
    fn send(&self, method: &str, target: &str, body: &Value) -> Result<String, ClusterError> {
        let body = body.to_string();
        let request = Request::new(method, target, &body);
        let allows = |operation: Operation, resource: Resource<'_>, _: Purpose| {
            // The other topics occur only in lists, and the user may read the versions that were loaded.
            let denied = match resource {
                Resource::Topic(topic) => self.access.denied_on_topics.get(topic),
                _ => Some(&self.access.denied_on_cluster),
            };
            denied.is_none_or(|denied| !denied.contains(&(operation as i8)))
        };
        let caller = Caller { principal: &self.access.principal, allows: &allows };
        let outcome = rest::handle(&self.store.borrow(), &caller, request, self.limits);
        for record in &outcome.records {
            self.apply(&record.key, record.value.as_deref())?;
        }
        response_body(RestResponse { status: outcome.response.status, body: outcome.response.body })
    }
}
