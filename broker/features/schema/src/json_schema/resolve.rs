//! Resolves `$ref` within a schema, its registered references and the metaschemas of the drafts. Nothing is ever fetched.

use std::collections::BTreeMap;
use std::ptr;
use std::rc::Rc;
use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use url::Url;

use crate::document::Json;
use crate::{Budget, SchemaError, check_name};

/// The base for documents without an absolute `$id`.
const BASE: &str = "schema://registry/";

/// The draft of a document without a known `$schema`, as in Confluent's serializers.
const DEFAULT_DRAFT: u16 = 7;

const DRAFTS: [(&str, u16); 5] =
    [("draft-04", 4), ("draft-06", 6), ("draft-07", 7), ("2019-09", 2019), ("2020-12", 2020)];

/// The estimated memory of an entry in a scope.
const ANCHOR_BYTES: usize = 128;

/// The metaschemas, one on each line after the notice.
static METASCHEMAS: LazyLock<Vec<Json<'static>>> = LazyLock::new(|| {
    let lines = include_str!("metaschemas.txt").lines().filter(|line| line.starts_with('{'));
    lines.filter_map(|line| Json::parse(line, &mut Budget::new(usize::MAX)).ok()).collect()
});

/// Identifies a value within the documents.
pub(super) type Address<'a> = *const Json<'a>;

/// An index into [`Resolver::scopes`].
pub(super) type ScopeId = usize;

/// The subschemas with a `$dynamicAnchor` by its name. A `$recursiveAnchor` has the empty name.
type Anchors<'a> = BTreeMap<&'a str, &'a Json<'a>>;

#[derive(Clone, Copy)]
pub(super) struct Dialect {
    /// The number or year of the draft.
    pub(super) draft: u16,
    /// Whether a custom metaschema omits the vocabulary of `type`, `minimum` and similar keywords.
    pub(super) lacks_validation: bool,
}

/// A document, or a subschema with its own `$id`.
struct Resource<'a> {
    url: Url,
    root: &'a Json<'a>,
    document: &'a Json<'a>,
    dialect: Dialect,
}

#[derive(Default)]
pub(super) struct Resolver<'a> {
    /// The resources by URL, and the documents also by the name of their reference.
    roots: BTreeMap<String, &'a Json<'a>>,
    anchors: BTreeMap<(Address<'a>, String), &'a Json<'a>>,
    /// The dynamic anchors by the root of their resource.
    dynamic: BTreeMap<Address<'a>, Anchors<'a>>,
    /// The outermost definition of each dynamic anchor on a path from the main document. The first scope is empty.
    scopes: Vec<Anchors<'a>>,
    /// The results of [`Self::enter`] by the scope and the root of the resource.
    entered: BTreeMap<(ScopeId, Address<'a>), ScopeId>,
    /// The resource that contains each object.
    owners: BTreeMap<Address<'a>, Rc<Resource<'a>>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(
        root: &'a Json<'a>,
        references: &[(&str, &'a Json<'a>)],
        budget: &mut Budget,
    ) -> Result<Self, SchemaError> {
        let mut resolver = Self { scopes: vec![Anchors::new()], ..Self::default() };
        let custom = references.iter().find(|(name, _)| root.text("$schema") == Some(*name));
        let metaschema = custom.map(|(_, metaschema)| *metaschema);
        let draft = declared_draft(metaschema.unwrap_or(root)).unwrap_or(DEFAULT_DRAFT);
        let lacks_validation = metaschema.and_then(|it| it.get("$vocabulary")).is_some_and(|all| {
            all.members().iter().all(|vocabulary| !vocabulary.key.ends_with("/validation"))
        });
        // As in Confluent's registry, the names of references are relative to the main document, whose draft they inherit.
        let base =
            root.text(id_keyword(draft)).and_then(|id| Url::parse(check_name(id).ok()?).ok());
        for (name, document) in references {
            if let Some(url) = base.as_ref().and_then(|base| base.join(name).ok()) {
                resolver.roots.insert(url.into(), document);
            }
            let draft = declared_draft(document).unwrap_or(draft);
            resolver.add(name, document, Dialect { draft, lacks_validation: false }, budget)?;
        }
        resolver.add("", root, Dialect { draft, lacks_validation }, budget)?;
        Ok(resolver)
    }

    fn add(
        &mut self,
        name: &str,
        root: &'a Json<'a>,
        dialect: Dialect,
        budget: &mut Budget,
    ) -> Result<(), SchemaError> {
        let url =
            join(None, name).ok_or_else(|| SchemaError::attribute("name", name.to_owned()))?;
        self.roots.extend([(check_name(name)?.to_owned(), root), (url.to_string(), root)]);
        self.scan(root, Rc::new(Resource { url, root, document: root, dialect }), budget)
    }

    fn scan(
        &mut self,
        json: &'a Json<'a>,
        mut owner: Rc<Resource<'a>>,
        budget: &mut Budget,
    ) -> Result<(), SchemaError> {
        let Json::Object(members) = json else {
            return json
                .as_array()
                .unwrap_or_default()
                .iter()
                .try_for_each(|item| self.scan(item, owner.clone(), budget));
        };
        let draft = declared_draft(json).unwrap_or(owner.dialect.draft);
        let is_ignored = draft <= 7 && json.get("$ref").is_some() && !ptr::eq(json, owner.root);
        let id = json.text(id_keyword(draft)).filter(|_| !is_ignored);
        let (location, fragment) = split(id.unwrap_or_default());
        if !location.is_empty() {
            let url = join(Some(&owner.url), location)
                .ok_or_else(|| SchemaError::attribute("$id", json.print(false)))?;
            budget.charge(size_of::<Resource<'_>>() + 2 * check_name(url.as_str())?.len())?;
            self.roots.insert(url.to_string(), json);
            let dialect = Dialect { draft, ..owner.dialect };
            owner = Rc::new(Resource { url, root: json, document: owner.document, dialect });
        }
        let anchors = [Some(fragment), json.text("$anchor"), json.text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.anchors.insert((ptr::from_ref(owner.root), anchor.to_owned()), json);
        }
        if let Some(name) = dynamic_anchor(json)
            && (!name.is_empty() || ptr::eq(json, owner.root))
        {
            self.dynamic.entry(owner.root).or_default().insert(check_name(name)?, json);
        }
        for member in members {
            match &*member.key {
                "const" | "default" | "enum" | "examples" => {}
                "$defs" | "definitions" | "dependencies" | "dependentSchemas"
                | "patternProperties" | "properties" => {
                    for named in member.value.members() {
                        self.scan(&named.value, owner.clone(), budget)?;
                    }
                }
                _ => self.scan(&member.value, owner.clone(), budget)?,
            }
        }
        self.owners.insert(json, owner);
        Ok(())
    }

    pub(super) fn dialect(&self, json: Address<'a>) -> Dialect {
        let default = Dialect { draft: DEFAULT_DRAFT, lacks_validation: false };
        self.owners.get(&json).map_or(default, |owner| owner.dialect)
    }

    /// Returns the target of a reference in the subschema `from`.
    pub(super) fn resolve(
        &mut self,
        from: Address<'a>,
        reference: &str,
        budget: &mut Budget,
    ) -> Result<&'a Json<'a>, SchemaError> {
        if let Some(target) = self.find(from, reference) {
            return Ok(target);
        }
        // A second miss ends the compilation, so this happens at most twice.
        for metaschema in METASCHEMAS.iter() {
            let draft = declared_draft(metaschema).unwrap_or(DEFAULT_DRAFT);
            let (id, _) = split(metaschema.text(id_keyword(draft)).unwrap_or_default());
            let other_scheme = match id.strip_prefix("https") {
                Some(rest) => format!("http{rest}"),
                None => id.replacen("http", "https", 1),
            };
            self.add(
                &other_scheme,
                metaschema,
                Dialect { draft, lacks_validation: false },
                budget,
            )?;
        }
        self.find(from, reference).ok_or_else(|| SchemaError::Undefined(reference.to_owned()))
    }

    fn find(&self, from: Address<'a>, reference: &str) -> Option<&'a Json<'a>> {
        let owner = self.owners.get(&from)?;
        let (location, fragment) = split(reference);
        let root = if location.is_empty() {
            owner.root
        } else {
            let absolute =
                join(Some(&owner.url), location).and_then(|url| self.roots.get(url.as_str()));
            *absolute.or(self.roots.get(location)).or(self.roots.get(reference))?
        };
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.anchors.get(&(ptr::from_ref(root), fragment.into_owned())).copied();
        }
        // Confluent's registry also searches the whole document, and accepts `$defs` for `definitions`.
        let roots = [root, if location.is_empty() { owner.document } else { root }];
        let renamed = fragment.strip_prefix("/$defs/").map(|rest| format!("/definitions/{rest}"));
        roots
            .into_iter()
            .find_map(|root| follow(root, &fragment).or_else(|| follow(root, renamed.as_ref()?)))
    }

    /// Returns the scope within the subschema `json`, which a subschema with the scope `outer` applies.
    pub(super) fn enter(
        &mut self,
        outer: ScopeId,
        json: Address<'a>,
        budget: &mut Budget,
    ) -> Result<ScopeId, SchemaError> {
        let root = self.owners.get(&json).map_or(json, |owner| ptr::from_ref(owner.root));
        let Some(own) = self.dynamic.get(&root) else { return Ok(outer) };
        if let Some(known) = self.entered.get(&(outer, root)) {
            return Ok(*known);
        }
        budget.charge(ANCHOR_BYTES * (own.len() + self.scopes[outer].len()))?;
        let mut anchors = own.clone();
        anchors.extend(&self.scopes[outer]);
        let mut scope = outer;
        if anchors.len() > self.scopes[outer].len() {
            scope = self.scopes.len();
            self.scopes.push(anchors);
        }
        self.entered.insert((outer, root), scope);
        Ok(scope)
    }

    /// Returns the subschema that overrides the `target` of a dynamic reference, or else `target`.
    pub(super) fn dynamic_target(
        &self,
        scope: ScopeId,
        reference: &str,
        target: &'a Json<'a>,
    ) -> &'a Json<'a> {
        let name = dynamic_anchor(target).filter(|name| *name == split(reference).1);
        name.and_then(|name| self.scopes[scope].get(name)).copied().unwrap_or(target)
    }
}

/// Resolves a relative URL. [`BASE`] replaces a base such as a URN, which has no path.
fn join(base: Option<&Url>, location: &str) -> Option<Url> {
    let url = base.and_then(|base| base.join(location).ok());
    url.or_else(|| Url::parse(BASE).ok()?.join(location).ok())
}

/// Evaluates a JSON pointer.
fn follow<'a>(root: &'a Json<'a>, pointer: &str) -> Option<&'a Json<'a>> {
    pointer.split('/').skip(1).try_fold(root, |json, token| match json {
        Json::Array(items) => items.get(token.parse::<usize>().ok()?),
        _ => json.get(&token.replace("~1", "/").replace("~0", "~")),
    })
}

fn dynamic_anchor<'a>(json: &'a Json<'a>) -> Option<&'a str> {
    let is_recursive = matches!(json.get("$recursiveAnchor"), Some(Json::Bool(true)));
    json.text("$dynamicAnchor").or(is_recursive.then_some(""))
}

fn id_keyword(draft: u16) -> &'static str {
    if draft == 4 { "id" } else { "$id" }
}

fn declared_draft(json: &Json<'_>) -> Option<u16> {
    let url = json.text("$schema")?;
    DRAFTS.iter().find(|(name, _)| url.contains(name)).map(|(_, draft)| *draft)
}

fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}
