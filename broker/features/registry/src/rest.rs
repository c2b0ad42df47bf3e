//! Confluent's REST API as a pure function of the store, independent of the transport.
//!
//! A request is authorized before its body is parsed. A failed request has no records.

mod access;
mod metadata;
mod read;
mod route;
#[cfg(test)]
mod tests;

use broker_schema::definition::Format;
use broker_security::Operation;
use serde_json::{Value, json};

pub use self::access::Caller;
pub(crate) use self::metadata::server_metadata;
use self::read::Reader;
use self::route::{Action, Rendering, Route};
pub use crate::decide::Limits;
use crate::decide::{self, Candidate, Change, SchemaRequest};
use crate::error::{RegistryError, Result, fail};
use crate::records::{KeyType, Record};
use crate::store::{Store, unchecked_warning};
use crate::subject;

/// The content type of every response.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The maximum size of a request body.
pub const MAX_BODY_BYTES: usize = 2 << 20;

/// An HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub method: &'a str,
    /// The percent-encoded path.
    pub path: &'a str,
    /// The percent-encoded query, without the question mark.
    pub query: &'a str,
    /// The header `Confluent-Client-Version`, such as `python/2.16.2`, or an empty string.
    pub client: &'a str,
    pub body: &'a [u8],
}

impl<'a> Request<'a> {
    /// Creates a request. `target` is a path with an optional query.
    pub fn new(method: &'a str, target: &'a str, body: &'a str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Self { method, path, query, client: "", body: body.as_bytes() }
    }

    /// Returns whether the request can have records. The leader handles such requests one at a time, at the log end.
    pub fn is_write(&self) -> bool {
        use Action::{DeleteSubject, DeleteVersion, Register, Set, Unset};
        self.method != "GET"
            && self.route().is_ok_and(|route| {
                matches!(route.action, Register | DeleteSubject | DeleteVersion | Set(_) | Unset(_))
            })
    }

    /// Returns whether the request neither parses a schema nor builds a list.
    pub fn is_cheap(&self) -> bool {
        self.route().is_ok_and(|route| is_immutable(route.action) && route.rendering().is_none())
    }

    /// Returns whether a successful response is valid even if the store lacks the newest records.
    pub fn is_immutable(&self) -> bool {
        self.route().is_ok_and(|route| is_immutable(route.action) && !route.flag("fetchMaxId"))
    }

    /// Returns whether the request selects a version by its schema or number, so that newer versions do not affect it.
    pub fn names_one_version(&self) -> bool {
        self.route().is_ok_and(|route| match route.action {
            Action::Register | Action::Lookup => true,
            Action::Version | Action::Text => matches!(route.version(), Ok(Some(_))),
            _ => false,
        })
    }

    fn route(&self) -> Result<Route<'a>> {
        Route::parse(*self)
    }
}

fn is_immutable(action: Action) -> bool {
    matches!(
        action,
        Action::ById
            | Action::TextById
            | Action::ByGuid
            | Action::Root
            | Action::Types
            | Action::Associations
    )
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: String,
}

impl From<RegistryError> for Response {
    fn from(error: RegistryError) -> Self {
        let body = json!({ "error_code": error.code, "message": error.message });
        Self { status: error.status(), body: body.to_string() }
    }
}

/// The result of a request.
#[derive(Debug)]
pub struct Outcome {
    /// The records that must be committed, in this order, before the response is sent.
    pub records: Vec<Record>,
    pub response: Response,
}

/// Performs the checks of [`handle`] that need no store, so that a denied write is not forwarded and creates no topic.
///
/// # Errors
///
/// Fails if the route is invalid, the caller lacks its permission, or the body is too large.
pub fn authorize_write(caller: &Caller<'_>, request: Request<'_>) -> Result<()> {
    admit(caller, request).map(drop)
}

/// Returns the response to a request and the records of its change.
pub fn handle(store: &Store, caller: &Caller<'_>, request: Request<'_>, limits: Limits) -> Outcome {
    let mut change = Change { store, principal: caller.principal, limits, records: Vec::new() };
    let result = admit(caller, request).and_then(|mut route| {
        follow_alias(store, caller, &mut route)?;
        dispatch(Reader { store, caller, route: &route }, &mut change, request.body)
    });
    match result {
        Ok(body) => {
            let status = if body.is_empty() { 204 } else { 200 };
            Outcome { records: change.records, response: Response { status, body } }
        }
        Err(error) => Outcome { records: Vec::new(), response: error.into() },
    }
}

fn admit<'a>(caller: &Caller<'_>, request: Request<'a>) -> Result<Route<'a>> {
    let route = request.route()?;
    caller.authorize(&route)?;
    route.check_options()?;
    if request.body.len() > MAX_BODY_BYTES {
        fail!(
            TOO_LARGE,
            "The request has {} bytes, but the limit is {MAX_BODY_BYTES}.",
            request.body.len()
        );
    }
    Ok(route)
}

/// Replaces a subject with the `alias` in its config. The caller needs the permission for both.
fn follow_alias(store: &Store, caller: &Caller<'_>, route: &mut Route<'_>) -> Result<()> {
    if !route.is_setting()
        && subject::topic(&route.subject).is_some()
        && let Some(config) = store.setting(KeyType::Config, &route.subject)
        && let Some(alias) = config["alias"].as_str()
        && subject::topic(alias).is_some()
    {
        // Otherwise the owner of one subject could redirect an administrator's deletion to any other.
        if matches!(route.action, Action::DeleteSubject | Action::DeleteVersion) {
            return Ok(());
        }
        // A repeated copy imports the subject's own versions after its alias.
        let mode = store.setting(KeyType::Mode, &route.subject);
        if route.action == Action::Register && mode.is_some_and(|it| it["mode"] == "IMPORT") {
            return Ok(());
        }
        route.subject = subject::qualify(route.context(), alias);
        caller.authorize(route)?;
    }
    Ok(())
}

fn dispatch(reader: Reader<'_>, change: &mut Change<'_>, body: &[u8]) -> Result<String> {
    let route = reader.route;
    let subject = route.subject.as_str();
    if matches!(route.action, Action::Register | Action::Set(_))
        && reader.store.versions(subject).next().is_none()
    {
        route.check_subject()?;
    }
    let json = match route.action {
        Action::Root => json!({}),
        Action::Types => json!(Format::ALL),
        // Serializers ask for these. After a 404, the JavaScript client tries every URL, and fails if the last is down.
        Action::Associations => json!([]),
        Action::Contexts => return reader.contexts(),
        Action::Schemas | Action::Subjects => return reader.search(),
        Action::ById | Action::ByGuid => reader.show(reader.identified()?.as_ref())?,
        Action::TextById => return reader.text(reader.identified()?.as_ref()),
        Action::SubjectsById | Action::VersionsById | Action::IdsByGuid => return reader.usages(),
        Action::Versions => return reader.version_numbers(),
        Action::Version => reader.show(reader.version()?.as_ref())?,
        Action::Text => return reader.text(reader.version()?.as_ref()),
        Action::ReferencedBy => return reader.referenced_by(),
        Action::ByMetadata => reader.show(reader.by_metadata()?.as_ref())?,
        Action::Lookup => lookup(reader, &schema_request(reader, body)?)?,
        Action::Check => check(reader, &schema_request(reader, body)?)?,
        Action::Register => register(reader, change, &schema_request(reader, body)?)?,
        Action::DeleteSubject => change.delete_subject(subject, route.flag("permanent"))?,
        Action::DeleteVersion => {
            change.delete_version(subject, route.version()?, route.flag("permanent"))?
        }
        // A context exists only while it has subjects.
        Action::DeleteContext if reader.store.in_scope(subject).next().is_none() => {
            return Ok(String::new());
        }
        Action::DeleteContext => fail!(
            NOT_PERMITTED,
            "The context '{}' is not empty. Delete its subjects permanently first.",
            route.context()
        ),
        Action::Get(kind) => reader.setting(kind)?,
        Action::Set(KeyType::Mode) => change.set_mode(subject, body, route.flag("force"))?,
        Action::Set(_) => change.set_config(subject, body)?,
        Action::Unset(kind) => change.delete_setting(kind, subject)?,
    };
    Ok(json.to_string())
}

fn schema_request(reader: Reader<'_>, body: &[u8]) -> Result<SchemaRequest> {
    let request: SchemaRequest = match serde_json::from_slice(body) {
        Ok(request) => request,
        Err(error) => fail!(BAD_REQUEST, "The request body is malformed: {error}."),
    };
    // A reference reveals its target in error messages, and prevents its deletion.
    for reference in request.references.iter().flatten() {
        reader
            .caller
            .require_read(&subject::qualify(reader.route.context(), &reference.subject))?;
    }
    Ok(request)
}

/// Returns the schema of a request, with the Protobuf message indexes that its client writes.
fn candidate<'a>(reader: Reader<'a>, request: &'a SchemaRequest) -> Result<Candidate<'a>> {
    let Reader { store, route, .. } = reader;
    let normalize = route.flag("normalize");
    let candidate = Candidate::new(store, &route.subject, request, normalize)?;
    // Normalization removes the map entries from the numbering.
    if request.is_descriptor() && route.counts_map_entries() == Some(normalize) {
        return candidate.renumbered(route.flag("deleted"));
    }
    Ok(candidate)
}

fn register(reader: Reader<'_>, change: &mut Change<'_>, request: &SchemaRequest) -> Result<Value> {
    let Reader { store, caller, route } = reader;
    // Validation may accept the new subject in place of the existing one, which evades its mode and compatibility level.
    if store.latest(&route.subject).is_none() && store.has_name(subject::split(&route.subject).1) {
        caller.require(Operation::AlterConfigs, &route.subject).map_err(|error| {
            let message = format!("The subject exists in another context, so {}", error.message);
            RegistryError::new(error.code, message)
        })?;
    }
    let mut candidate = candidate(reader, request)?;
    // This is equivalent to changing the compatibility level.
    if route.flag("force") {
        caller.require(Operation::AlterConfigs, &route.subject)?;
        candidate.force();
    }
    let mut version = change.register(&candidate)?;
    add_warning(&candidate, &mut version);
    // Clients cache this response under the ID, and one that sends descriptors cannot parse text.
    let rendering = request.is_descriptor().then_some(Rendering::Serialized).or(route.rendering());
    if let Some(rendering) = rendering.filter(|it| it.applies_to(&candidate.content)) {
        reader.authorize(rendering, subject::split(&route.subject).0, &candidate.content)?;
        version["schema"] =
            rendering.apply(candidate.parsed.as_ref().map_err(Clone::clone)?)?.into();
    }
    // All subjects share the IDs, so the owner of one subject must not be able to exhaust them or reuse a deleted one.
    let context = subject::qualify(route.context(), "");
    if request.id.is_some_and(|id| id > 0)
        && !change.records.is_empty()
        && !change.is_importing(&context)
    {
        caller.require(Operation::AlterConfigs, &context)?;
    }
    Ok(version)
}

fn lookup(reader: Reader<'_>, request: &SchemaRequest) -> Result<Value> {
    let Reader { store, route, .. } = reader;
    let deleted = route.flag("deleted");
    decide::versions(store, &route.subject, deleted)?;
    let candidate = candidate(reader, request)?;
    let Some(version) = candidate.look_up(deleted)? else {
        candidate.parsed?;
        fail!(SCHEMA_NOT_FOUND, "Schema not found in subject '{}'.", route.subject);
    };
    reader.show(version)
}

fn check(reader: Reader<'_>, request: &SchemaRequest) -> Result<Value> {
    let Reader { store, route, .. } = reader;
    let subject = route.subject.as_str();
    let candidate = candidate(reader, request)?;
    let only = if route.argument.is_empty() {
        None
    } else if let Some(number) = route.version()? {
        Some(decide::version(store, subject, Some(number), false)?.version)
    } else {
        store.latest(subject).map(|latest| latest.version)
    };
    // The verdict is that of a registration, which accepts every existing version.
    let existing = candidate.existing(&|v| !v.deleted && only.is_none_or(|it| v.version == it))?;
    let conflicts = if existing.is_some() { Vec::new() } else { candidate.conflicts(only)? };
    let mut verdict = json!({ "is_compatible": conflicts.is_empty() });
    if route.flag("verbose") {
        verdict["messages"] = json!(conflicts);
        add_warning(&candidate, &mut verdict);
    }
    Ok(verdict)
}

/// Reports a schema that cannot validate data or has ambiguous indexes. It is not rejected, because most of its uses work.
fn add_warning(candidate: &Candidate<'_>, response: &mut Value) {
    let Ok(parsed) = &candidate.parsed else { return };
    if let Some(reason) = parsed.validation_problem() {
        response["warning"] = json!(unchecked_warning("this schema", reason));
    } else if let Some(name) = parsed.ambiguous_message() {
        response["warning"] = json!(format!(
            "The nested message {name:.200} follows a map, so clients in different languages disagree on its index. \
             A record of this type may be decoded as another type. Use only top-level messages as the types of records."
        ));
    }
}
