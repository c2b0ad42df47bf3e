//! Copies another registry with its IDs, versions and configs. A repeated copy adds the missing versions.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use broker_client::cluster::{Cluster, ClusterError};
use broker_schema::FetchError;
use broker_schema::source::{Source, escape, get_existing, get_json};
use serde_json::{Map, Value, json};

use super::{config_path, exchange, get, optional};

/// The fields of a version that a registration accepts.
const FIELDS: [&str; 8] =
    ["id", "guid", "version", "schema", "schemaType", "references", "metadata", "ruleSet"];

/// The contents of a registry.
#[derive(Debug, Default)]
pub struct Export {
    subjects: BTreeSet<String>,
    /// Each version follows those that it references. Old records still need the soft-deleted ones.
    versions: Vec<Version>,
    /// The request body of each config by its path.
    configs: BTreeMap<String, Map<String, Value>>,
    /// The subjects whose own mode is READONLY. The global mode is not copied, because operators set it to migrate.
    read_only: BTreeSet<String>,
}

#[derive(Debug)]
struct Version {
    subject: String,
    number: i64,
    is_deleted: bool,
    body: Value,
}

impl Export {
    /// Reads all subjects. It blocks.
    ///
    /// # Errors
    /// A request fails.
    pub fn read(source: &dyn Source) -> Result<Self, FetchError> {
        let mut export = Self::default();
        // A registry without contexts takes the wildcard literally.
        for path in ["subjects?deleted=true", "subjects?deleted=true&subjectPrefix=:*:"] {
            export.subjects.extend(get_existing::<Vec<String>>(source, path)?);
        }
        let mut versions = Vec::new();
        for subject in &export.subjects {
            let path = format!("subjects/{}/versions", escape(subject));
            let all: Vec<i64> = get_existing(source, &format!("{path}?deleted=true"))?;
            let live: Vec<i64> = get_json(source, &path)?.unwrap_or_default();
            let mode: Option<Value> = get_json(source, &format!("mode/{}", escape(subject)))?;
            if mode.is_some_and(|mode| mode["mode"] == "READONLY") {
                export.read_only.insert(subject.clone());
            }
            for number in all {
                let mut body: Map<String, Value> =
                    get_existing(source, &format!("{path}/{number}?deleted=true"))?;
                body.retain(|name, _| FIELDS.contains(&name.as_str()));
                let is_deleted = !live.contains(&number);
                versions.push(Version {
                    subject: subject.clone(),
                    number,
                    is_deleted,
                    body: body.into(),
                });
            }
        }
        export.versions = in_dependency_order(versions);
        let subjects = export.subjects.iter().map(String::as_str);
        let contexts: HashSet<&str> = subjects.clone().filter_map(context_prefix).collect();
        for scope in subjects.chain(contexts).map(Some).chain([None]) {
            let path = config_path(scope);
            if let Some(mut config) = get_json::<Map<String, Value>>(source, &path)? {
                if let Some(level) = config.remove("compatibilityLevel") {
                    config.insert("compatibility".to_owned(), level);
                }
                export.configs.insert(path, config);
            }
        }
        Ok(export)
    }

    /// Returns the number of subjects and the number of versions.
    pub fn counts(&self) -> (usize, usize) {
        (self.subjects.len(), self.versions.len())
    }

    /// Writes everything to the built-in registry. The subjects are in IMPORT mode in the meantime.
    ///
    /// # Errors
    /// A request fails, or an ID or version already belongs to another schema.
    pub async fn import(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let mut modes = Vec::new();
        let mut result = self.write(cluster, &mut modes).await;
        for (path, mode) in modes {
            let restored = match mode {
                Some(mode) => exchange(cluster, "PUT", &path, &mode).await,
                None => exchange(cluster, "DELETE", &path, &Value::Null).await,
            };
            result = result.and(optional(restored).map(drop));
        }
        result
    }

    /// Adds the path and the final value of each mode that it changes to `modes`.
    async fn write(
        &self,
        cluster: &Cluster,
        modes: &mut Vec<(String, Option<Value>)>,
    ) -> Result<(), ClusterError> {
        let import = json!({"mode": "IMPORT"});
        for subject in &self.subjects {
            let path = format!("mode/{}", escape(subject));
            // An interrupted copy leaves IMPORT behind, which must not be restored.
            let earlier =
                optional(get::<Value>(cluster, &path).await)?.filter(|mode| *mode != import);
            exchange(cluster, "PUT", &format!("{path}?force=true"), &import).await?;
            let copied = self.read_only.contains(subject).then(|| json!({"mode": "READONLY"}));
            modes.push((path, copied.or(earlier)));
        }
        for Version { subject, number, body, .. } in &self.versions {
            let path = format!("subjects/{}/versions", escape(subject));
            let result = exchange(cluster, "POST", &path, body).await;
            result
                .map_err(|error| error.with_context(&format!("version {number} of {subject}")))?;
        }
        for Version { subject, number, is_deleted, .. } in self.versions.iter().rev() {
            if *is_deleted {
                let path = format!("subjects/{}/versions/{number}", escape(subject));
                optional(exchange(cluster, "DELETE", &path, &Value::Null).await)?;
            }
        }
        self.write_configs(cluster).await
    }

    /// Writes the configs without affecting other subjects. If there are any, each copied subject gets its inherited config
    /// as its own.
    async fn write_configs(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let existing = super::subjects(cluster, true).await?;
        if existing.iter().all(|subject| self.subjects.contains(subject)) {
            for (path, config) in &self.configs {
                exchange(cluster, "PUT", path, &json!(config)).await?;
            }
            return Ok(());
        }
        for subject in &self.subjects {
            let own = Some(subject.as_str());
            let mut config = Map::new();
            for scope in [None, context_prefix(subject), own] {
                config.extend(self.configs.get(&config_path(scope)).cloned().unwrap_or_default());
            }
            if !config.is_empty() {
                exchange(cluster, "PUT", &config_path(own), &Value::Object(config)).await?;
            }
        }
        Ok(())
    }
}

/// Moves each version behind its references. Versions in a cycle come last, and the registry rejects them.
fn in_dependency_order(mut pending: Vec<Version>) -> Vec<Version> {
    let mut ordered = Vec::new();
    loop {
        let missing: HashSet<(String, i64)> =
            pending.iter().map(|version| (version.subject.clone(), version.number)).collect();
        let count = ordered.len();
        ordered.extend(
            pending
                .extract_if(.., |version| !version.references().any(|key| missing.contains(&key))),
        );
        if ordered.len() == count {
            ordered.append(&mut pending);
            return ordered;
        }
    }
}

/// Returns the `:.NAME:` at the start of a subject.
fn context_prefix(subject: &str) -> Option<&str> {
    let (_, name) = subject.strip_prefix(":.")?.split_once(':')?;
    subject.strip_suffix(name)
}

impl Version {
    /// Returns the subject and version of each reference. An unqualified subject is in this version's context.
    fn references(&self) -> impl Iterator<Item = (String, i64)> {
        let context = context_prefix(&self.subject);
        self.body["references"].as_array().into_iter().flatten().filter_map(move |reference| {
            let subject = reference["subject"].as_str()?;
            let subject = match context {
                Some(context) if !subject.starts_with(":.") => format!("{context}{subject}"),
                _ => subject.strip_prefix(":.:").unwrap_or(subject).to_owned(),
            };
            Some((subject, reference["version"].as_i64()?))
        })
    }
}
