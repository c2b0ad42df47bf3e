//! `barnabas schema`: manages the built-in schema registry.

pub(super) mod copy;

use std::path::PathBuf;

use broker_admin::schemas::{self, ClusterSource, Reference};
use broker_client::cluster::Cluster;
use broker_config::registry::VALIDATION_KEYS;
use broker_schema::source::{HttpSource, Source, escape};
use clap::{Args, Subcommand};
use node_common::bounded_file;
use serde::Serialize;
use serde_json::{Value, json};

use self::copy::CopyArgs;
use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::output::print_stderr;
use super::session::{ClusterArgs, OutputArgs, Printable};
use super::style::print_done;
use super::table::{heading, table};

#[derive(Debug, Subcommand)]
pub(super) enum SchemaCommand {
    /// List the subjects.
    #[command(after_help = "Example:\n  barnabas schema list")]
    List(ListArgs),
    /// Show a version of a subject.
    #[command(after_help = "Example:\n  barnabas schema describe orders-value --version 1")]
    Describe(DescribeArgs),
    /// Add a version to a subject, unless the subject already has this schema.
    #[command(after_help = "Example:\n  barnabas schema register orders-value order.avsc")]
    Register(FileArgs),
    /// Check that a schema is compatible with a subject, without registering it.
    #[command(after_help = "Example:\n  barnabas schema check orders-value order.avsc")]
    Check(FileArgs),
    /// Show or set the compatibility level.
    #[command(after_help = "Example:\n  barnabas schema compatibility orders-value --set FULL")]
    Compatibility(LevelArgs),
    /// Delete a subject or one version. Existing records stay readable unless the deletion is permanent.
    #[command(after_help = "Example:\n  barnabas schema delete orders-value --version 1")]
    Delete(DeleteArgs),
    /// Copy all subjects from another registry, with their IDs, versions and compatibility levels.
    #[command(after_help = "Example:\n  barnabas schema copy --from http://old-registry:8081")]
    Copy(CopyArgs),
}

#[derive(Debug, Args)]
struct CommonArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Include soft-deleted subjects.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// The subject, such as orders-value for the values of the topic orders.
    subject: String,
    /// The version [default: the latest].
    #[arg(long, value_name = "N")]
    version: Option<i32>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// The subject, such as orders-value for the values of the topic orders.
    subject: String,
    /// The file that contains the schema.
    file: PathBuf,
    /// The type of the schema [default: by the extension .avsc, .proto or .json].
    #[arg(long = "type", value_name = "TYPE", value_parser = ["avro", "protobuf", "json"], ignore_case = true)]
    schema_type: Option<String>,
    /// A registered schema that this one uses as the Avro type, Protobuf import or $ref NAME. May be repeated.
    #[arg(long, value_name = "NAME=SUBJECT:VERSION", value_parser = parse_reference)]
    reference: Vec<Reference>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
pub(super) struct LevelArgs {
    /// The subject [default: the global level].
    subject: Option<String>,
    /// The new level: BACKWARD, FORWARD or FULL, optionally with _TRANSITIVE, or NONE.
    #[arg(long, value_name = "LEVEL")]
    set: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// The subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_name = "N")]
    version: Option<i32>,
    /// Remove schemas that are already soft-deleted. Records that use them can no longer be decoded.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// The result of a command in both output formats.
#[derive(Debug, Serialize)]
#[serde(transparent)]
struct Shown {
    json: Value,
    #[serde(skip)]
    text: String,
}

impl Printable for Shown {
    fn text(&self) -> String {
        format!("{}\n", self.text.trim_end())
    }
}

/// Returns the registry at `url`, or else the built-in one, which needs [`ClusterArgs::run_threaded`].
pub(super) fn source(cluster: &Cluster, url: Option<&str>) -> Box<dyn Source> {
    match url {
        Some(url) => Box::new(HttpSource::new(url)),
        None => Box::new(ClusterSource::new(cluster, None)),
    }
}

/// Names the schemas of `topic` that cannot validate data, if the configs in `set` may have enabled full validation.
pub(super) async fn warn_of_unchecked(cluster: &Cluster, topic: &str, set: &[(String, String)]) {
    let enables = |(key, value): &(String, String)| {
        VALIDATION_KEYS.contains(&key.as_str()) && !["false", "id"].contains(&value.as_str())
    };
    if set.iter().any(enables) {
        match schemas::unchecked(cluster, Some(topic)).await {
            Ok(warnings) => warnings.iter().for_each(|warning| print_stderr(warning)),
            Err(error) => print_stderr(&format!("cannot check the schemas of {topic}: {error}")),
        }
    }
}

fn print_warning(response: &Value) {
    if let Some(warning) = response["warning"].as_str() {
        print_stderr(warning);
    }
}

impl SchemaCommand {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(),
            Self::Describe(args) => args.run(),
            Self::Register(args) => args.register(),
            Self::Check(args) => args.check(),
            Self::Compatibility(args) => args.run(),
            Self::Delete(args) => args.run(),
            Self::Copy(args) => args.run(),
        }
    }
}

impl CommonArgs {
    fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value, Failure> {
        self.cluster.run(async |cluster| Ok(schemas::call(&cluster, method, path, body).await?))
    }
}

impl ListArgs {
    fn run(&self) -> Result<(), Failure> {
        let subjects = self
            .common
            .cluster
            .run(async |cluster| Ok(schemas::subjects(&cluster, self.deleted).await?))?;
        let mut rows = vec![heading(&["SUBJECT"])];
        rows.extend(subjects.iter().map(|subject| vec![subject.clone()]));
        let mut text = String::new();
        table(&mut text, &rows);
        self.common.output.show(&Shown { json: json!(subjects), text })
    }
}

impl DescribeArgs {
    fn run(&self) -> Result<(), Failure> {
        let found = self.common.cluster.run(async |cluster| {
            Ok(schemas::describe(&cluster, &self.subject, self.version).await?)
        })?;
        let row = |name: &str, value: String| vec![name.to_owned(), value];
        let mut rows = vec![
            row("Version", format!("{} of {:?}", found.version, found.versions)),
            row("ID", found.id.to_string()),
            row("Type", found.format.clone()),
            row("Compatibility", found.compatibility.clone()),
        ];
        for Reference { name, subject, version } in &found.references {
            rows.push(row("Reference", format!("{name}={subject}:{version}")));
        }
        let mut text = String::new();
        table(&mut text, &rows);
        self.common
            .output
            .show(&Shown { json: json!(found), text: format!("{text}\n{}", found.schema) })
    }
}

impl FileArgs {
    fn body(&self) -> Result<Value, Failure> {
        let file = self.file.display();
        let extension = self.file.extension().and_then(|extension| extension.to_str());
        let extension = extension.map(str::to_ascii_lowercase);
        let format = match (self.schema_type.as_deref(), extension.as_deref()) {
            (Some(format), _) => format,
            (None, Some("avsc")) => "avro",
            (None, Some("proto")) => "protobuf",
            (None, Some("json")) => "json",
            _ => {
                return Err(Failure::usage(format!(
                    "{file} does not end in .avsc, .proto or .json; pass --type"
                )));
            }
        };
        let mut schema = bounded_file::read_utf8_argument(&self.file, bounded_file::BYTES_MAX)
            .map_err(|error| Failure::new(format!("cannot read {file}: {error}")))?;
        if schema.trim().is_empty() {
            return Err(Failure::new(format!(
                "{file} is empty; name a file that contains a schema"
            )));
        }
        if format == "protobuf" {
            // Only LF ends a comment, so with CR line ends a comment would hide the rest of the schema.
            schema = schema.replace("\r\n", "\n").replace('\r', "\n");
        }
        Ok(
            json!({"schema": schema, "schemaType": format.to_uppercase(), "references": self.reference}),
        )
    }

    fn register(&self) -> Result<(), Failure> {
        let subject = &self.subject;
        let path = format!("subjects/{}/versions", escape(subject));
        let response = self.common.call("POST", &path, &self.body()?)?;
        print_warning(&response);
        let id = &response["id"];
        let version = &response["version"];
        self.common.output.show(&Shown {
            json: json!({"subject": subject, "version": version, "id": id}),
            text: format!("The schema is version {version} of {subject} and has ID {id}."),
        })
    }

    fn check(&self) -> Result<(), Failure> {
        let subject = &self.subject;
        let path = format!("compatibility/subjects/{}/versions?verbose=true", escape(subject));
        let json = self.common.call("POST", &path, &self.body()?)?;
        print_warning(&json);
        if json["is_compatible"].as_bool() == Some(true) {
            // Every schema is compatible with a misspelled subject.
            let path = format!("subjects/{}/versions", escape(subject));
            let versions = self.common.cluster.run(async |cluster| {
                Ok(schemas::optional(schemas::get::<Value>(&cluster, &path).await)?)
            })?;
            let text = if versions.is_some() {
                format!("The schema is compatible with {subject}.")
            } else {
                format!("The schema is valid, but {subject} has no versions to compare it with.")
            };
            return self.common.output.show(&Shown { json, text });
        }
        let messages = json["messages"].as_array().into_iter().flatten();
        let text = messages.filter_map(Value::as_str).collect::<Vec<_>>().join("\n");
        self.common.output.show(&Shown { json, text })?;
        Err(Failure::new(format!("the schema is not compatible with {subject}")))
    }
}

impl LevelArgs {
    fn run(&self) -> Result<(), Failure> {
        let subject = self.subject.as_deref();
        let level = self.common.cluster.run(async |cluster| {
            if let Some(level) = &self.set {
                let body = json!({"compatibility": level.to_uppercase()});
                schemas::call::<Value>(&cluster, "PUT", &schemas::config_path(subject), &body)
                    .await?;
            }
            Ok(schemas::compatibility(&cluster, subject).await?)
        })?;
        self.common.output.show(&Shown { json: json!({"compatibility": level}), text: level })
    }
}

impl DeleteArgs {
    fn run(&self) -> Result<(), Failure> {
        let Self { subject, version, permanent, confirm, common } = self;
        let mut path = format!("subjects/{}", escape(subject));
        let mut versions =
            common.call("GET", &format!("{path}/versions?deleted={permanent}"), &Value::Null)?;
        if let Some(version) = version {
            if !versions.as_array().is_some_and(|all| all.contains(&json!(version))) {
                return Err(Failure::new(format!(
                    "{subject} has no version {version}; its versions are {versions}"
                )));
            }
            path = format!("{path}/versions/{version}");
            versions = json!([version]);
        }
        let effect = if *permanent { "become unreadable" } else { "stay readable" };
        let plan = Shown {
            json: json!({"subject": subject, "versions": versions, "permanent": permanent}),
            text: format!("Versions of {subject} to delete: {versions}. Their records {effect}."),
        };
        if confirm.confirm(&plan, &common.output, "Delete them?")? {
            common.call("DELETE", &format!("{path}?permanent={permanent}"), &Value::Null)?;
            print_done(&format!("Deleted the versions {versions} of {subject}."));
        }
        Ok(())
    }
}

fn parse_reference(text: &str) -> Result<Reference, String> {
    let reference = text.split_once('=').and_then(|(name, rest)| {
        let (subject, version) = rest.rsplit_once(':')?;
        Some(Reference {
            name: name.into(),
            subject: subject.into(),
            version: version.parse().ok()?,
        })
    });
    reference.ok_or_else(|| "expected NAME=SUBJECT:VERSION, such as money.proto=money:1".to_owned())
}
