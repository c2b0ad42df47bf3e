//! Converts the subschemas that the main document can reach to keywords, which are the same for all drafts.

use std::collections::BTreeMap;

use super::resolve::{Address, Resolver, ScopeId};
use super::{
    ABSENT, ANY, ARRAY, Bound, DIVISION_STEPS, JsonSchema, Keyword, NUMBER, Node, NodeId, OBJECT,
    Pattern, Rule, STRING, TYPES, Types,
};
use crate::document::{Json, Member};
use crate::work::abbreviate;
use crate::{Budget, SchemaError};

/// The estimated memory of a node without its keywords, and of a unit of [`Json::weight`].
const NODE_BYTES: usize = 64;

/// The most subschemas that may apply to one value within each other, which is half the limit of the recursion.
const CHAIN_MAX: usize = 100;

/// The keywords for a lower and an upper bound.
const BOUNDS: [([&str; 2], Types); 5] = [
    (["minimum", "maximum"], NUMBER),
    (EXCLUSIVE, NUMBER),
    (["minLength", "maxLength"], STRING),
    (["minItems", "maxItems"], ARRAY),
    (["minProperties", "maxProperties"], OBJECT),
];
const EXCLUSIVE: [&str; 2] = ["exclusiveMinimum", "exclusiveMaximum"];

impl JsonSchema {
    /// Compiles `root`, whose `$ref` keywords may use the named `references`.
    pub(crate) fn new(
        root: &Json<'_>,
        references: &[(&str, &Json<'_>)],
        budget: &mut Budget,
    ) -> Result<Self, SchemaError> {
        let mut compiler = Compiler {
            resolver: Resolver::new(root, references, budget)?,
            budget,
            nodes: vec![Node { is_true: true, ..Node::default() }],
            ids: BTreeMap::new(),
            patterns: BTreeMap::new(),
            pending: Vec::new(),
            json: root,
            draft: 0,
            scope: 0,
            keywords: Vec::new(),
        };
        compiler.node(root);
        while let Some((id, json, scope)) = compiler.pending.pop() {
            compiler.nodes[id] = compiler.compile(json, scope)?;
        }
        let Compiler { nodes, patterns, .. } = compiler;
        let mut keywords = nodes.iter().flat_map(|node| &node.keywords);
        Ok(Self {
            has_unevaluated: keywords.any(|keyword| matches!(keyword.rule, Rule::Unevaluated)),
            title: root.text("title").map(str::to_owned),
            problem: problem(&nodes, &patterns),
            malformed_pattern: patterns
                .into_values()
                .find(|it| it.is_malformed)
                .map(|it| it.source),
            nodes,
        })
    }
}

struct Compiler<'a> {
    resolver: Resolver<'a>,
    budget: &'a mut Budget,
    nodes: Vec<Node>,
    /// A subschema has a node for each scope that reaches it, so that dynamic references need no state in a validation.
    ids: BTreeMap<(Address<'a>, ScopeId), NodeId>,
    patterns: BTreeMap<&'a str, Pattern>,
    pending: Vec<(NodeId, &'a Json<'a>, ScopeId)>,
    /// The subschema that is being compiled. The remaining fields belong to it.
    json: &'a Json<'a>,
    draft: u16,
    scope: ScopeId,
    keywords: Vec<Keyword>,
}

impl<'a> Compiler<'a> {
    fn compile(&mut self, json: &'a Json<'a>, outer: ScopeId) -> Result<Node, SchemaError> {
        let address: Address<'a> = json;
        if self.ids.range((address, 0)..=(address, ScopeId::MAX)).nth(1).is_some() {
            self.budget.charge(NODE_BYTES * json.weight())?;
        }
        let dialect = self.resolver.dialect(json);
        self.json = json;
        self.draft = dialect.draft;
        self.scope = self.resolver.enter(outer, json, self.budget)?;
        match json {
            Json::Bool(true) => {}
            Json::Bool(false) => self.add("false", ANY, Rule::Never, Vec::new()),
            Json::Object(_) if self.draft <= 7 && self.get("$ref").is_some() => {
                self.references()?
            }
            Json::Object(_) => {
                self.values()?;
                self.bounds()?;
                self.objects()?;
                self.arrays()?;
                self.references()?;
                self.combinations()?;
                self.add_parent("unevaluatedProperties", OBJECT, Rule::Unevaluated);
                self.add_parent("unevaluatedItems", ARRAY, Rule::Unevaluated);
            }
            other => return Err(SchemaError::NotASchema(other.print(false))),
        }
        let mut keywords = std::mem::take(&mut self.keywords);
        if dialect.lacks_validation {
            keywords.retain(|it| !it.children.is_empty() && it.name != "dependentRequired");
        }
        keywords.shrink_to_fit();
        self.budget.charge(NODE_BYTES + size_of_val(keywords.as_slice()))?;
        Ok(Node {
            keywords,
            is_true: matches!(json, Json::Bool(true)),
            has_default: json.get("default").is_some(),
            is_connect_bytes: json.text("connect.type") == Some("bytes"),
        })
    }

    fn references(&mut self) -> Result<(), SchemaError> {
        for name in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(reference) = self.read(name, Json::as_str)? else { continue };
            let mut target = self.resolver.resolve(self.json, reference, self.budget)?;
            if name != "$ref" {
                target = self.resolver.dynamic_target(self.scope, reference, target);
            }
            let children = vec![self.node(target)];
            self.add(name, ANY, Rule::Reference, children);
        }
        Ok(())
    }

    fn values(&mut self) -> Result<(), SchemaError> {
        if let Some(types) = self.read("type", types)? {
            self.add("type", ANY & !types, Rule::Never, Vec::new());
        }
        let constant = self.get("const").map(std::slice::from_ref);
        for (name, values) in [("const", constant), ("enum", self.read("enum", Json::as_array)?)] {
            let Some(values) = values else { continue };
            self.budget
                .charge(size_of::<Member<'_>>() * values.iter().map(Json::weight).sum::<usize>())?;
            let mut values: Vec<_> = values.iter().map(Json::to_static).collect();
            values.sort_unstable();
            self.add(name, ANY, Rule::Enum(values), Vec::new());
        }
        if let Some(source) = self.read("pattern", Json::as_str)? {
            let rule = Rule::Pattern(self.pattern(source)?);
            self.add("pattern", STRING, rule, Vec::new());
        }
        Ok(())
    }

    fn bounds(&mut self) -> Result<(), SchemaError> {
        for (names, types) in BOUNDS {
            for (side, name) in names.into_iter().enumerate() {
                let limit = match self.get(name) {
                    None => continue,
                    // In draft 4, these keywords are flags for `minimum` and `maximum`.
                    Some(Json::Bool(_)) if names == EXCLUSIVE => continue,
                    Some(Json::Number(limit)) => limit.to_static(),
                    Some(_) => return Err(self.invalid(name)),
                };
                let has_flag =
                    types == NUMBER && self.get(EXCLUSIVE[side]) == Some(&Json::Bool(true));
                let bound = Bound {
                    rounded: limit.float(),
                    limit,
                    is_max: side == 1,
                    is_exclusive: has_flag || names == EXCLUSIVE,
                };
                self.add(name, types, Rule::Bound(bound), Vec::new());
            }
        }
        match self.get("multipleOf") {
            None => {}
            Some(Json::Number(unit)) => {
                self.add("multipleOf", NUMBER, Rule::MultipleOf(unit.to_static()), Vec::new())
            }
            Some(_) => return Err(self.invalid("multipleOf")),
        }
        Ok(())
    }

    fn objects(&mut self) -> Result<(), SchemaError> {
        if let Some(rule) = self.read("required", required)? {
            self.add("required", OBJECT, rule, Vec::new());
        }
        let named = self.members("properties")?;
        let matched = self.members("patternProperties")?;
        let mut children: Vec<_> =
            named.iter().chain(matched).map(|member| self.node(&member.value)).collect();
        children.push(self.child("additionalProperties"));
        let names = named.iter().map(|member| member.key.to_string()).collect();
        let patterns =
            matched.iter().map(|member| self.pattern(&member.key)).collect::<Result<_, _>>()?;
        // Even an empty `properties` makes the subschema an object in comparisons.
        if children != [ABSENT] || self.get("properties").is_some() {
            let rule = Rule::Properties { names, patterns };
            self.keywords.push(keyword("properties", OBJECT, rule, children));
        }
        self.add_parent("propertyNames", OBJECT, Rule::PropertyNames);
        for name in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for Member { key, value, .. } in self.members(name)? {
                let child = match required(value) {
                    Some(rule) => {
                        let keywords = vec![keyword(name, OBJECT, rule, Vec::new())];
                        self.nodes.push(Node { keywords, ..Node::default() });
                        self.nodes.len() - 1
                    }
                    None => self.node(value),
                };
                self.add(name, OBJECT, Rule::Dependent(key.to_string()), vec![child]);
            }
        }
        Ok(())
    }

    fn arrays(&mut self) -> Result<(), SchemaError> {
        let (leading, rest) = match self.get("items").and_then(Json::as_array) {
            Some(leading) => (leading, "additionalItems"),
            None => (self.read("prefixItems", Json::as_array)?.unwrap_or_default(), "items"),
        };
        let mut children: Vec<_> = leading.iter().map(|item| self.node(item)).collect();
        children.push(self.child(rest));
        self.add("items", ARRAY, Rule::Items, children);
        let min = self.read("minContains", Json::as_count)?.unwrap_or(1);
        let max = self.read("maxContains", Json::as_count)?.unwrap_or(usize::MAX);
        let counts = (self.draft >= 2019).then_some((min, max));
        self.add_parent(
            "contains",
            ARRAY,
            Rule::Contains { counts, evaluates: self.draft >= 2020 },
        );
        match self.get("uniqueItems") {
            None | Some(Json::Bool(false)) => {}
            Some(Json::Bool(true)) => self.add("uniqueItems", ARRAY, Rule::Unique, Vec::new()),
            Some(_) => return Err(self.invalid("uniqueItems")),
        }
        Ok(())
    }

    fn combinations(&mut self) -> Result<(), SchemaError> {
        for (name, rule) in [("allOf", Rule::AllOf), ("anyOf", Rule::AnyOf), ("oneOf", Rule::OneOf)]
        {
            if let Some(branches) = self.read(name, Json::as_array)? {
                // Equal branches share a node, because they count as one in comparisons.
                let mut known = BTreeMap::new();
                let node = |branch| *known.entry(branch).or_insert_with(|| self.node(branch));
                let children = branches.iter().map(node).collect();
                self.add(name, ANY, rule, children);
            }
        }
        self.add_parent("not", ANY, Rule::Not);
        if self.get("if").is_some() {
            let children = ["if", "then", "else"].map(|name| self.child(name));
            self.add("if", ANY, Rule::If, children.into());
        }
        Ok(())
    }

    /// Returns the value of a keyword, unless only later drafts define it.
    fn get(&self, name: &str) -> Option<&'a Json<'a>> {
        let value = self.json.get(name)?;
        let since = match name {
            "const" | "contains" | "propertyNames" => 6,
            "if" => 7,
            "$recursiveRef"
            | "dependentRequired"
            | "dependentSchemas"
            | "maxContains"
            | "minContains"
            | "unevaluatedItems"
            | "unevaluatedProperties" => 2019,
            "$dynamicRef" | "prefixItems" => 2020,
            _ => 4,
        };
        (self.draft >= since).then_some(value)
    }

    fn read<T>(
        &self,
        name: &'static str,
        convert: fn(&'a Json<'a>) -> Option<T>,
    ) -> Result<Option<T>, SchemaError> {
        self.get(name).map(|value| convert(value).ok_or_else(|| self.invalid(name))).transpose()
    }

    fn members(&self, name: &'static str) -> Result<&'a [Member<'a>], SchemaError> {
        Ok(self
            .read(name, |json| matches!(json, Json::Object(_)).then(|| json.members()))?
            .unwrap_or_default())
    }

    fn invalid(&self, name: &'static str) -> SchemaError {
        SchemaError::attribute(name, self.json.print(false))
    }

    fn pattern(&mut self, source: &'a str) -> Result<Pattern, SchemaError> {
        if let Some(pattern) = self.patterns.get(source) {
            return Ok(pattern.clone());
        }
        let pattern = Pattern::new(source, self.budget)?;
        self.patterns.insert(source, pattern.clone());
        Ok(pattern)
    }

    /// Returns the node of a subschema, which is compiled later.
    fn node(&mut self, json: &'a Json<'a>) -> NodeId {
        *self.ids.entry((std::ptr::from_ref(json), self.scope)).or_insert_with(|| {
            self.pending.push((self.nodes.len(), json, self.scope));
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    fn child(&mut self, name: &str) -> NodeId {
        self.get(name).map_or(ABSENT, |json| self.node(json))
    }

    /// Adds a keyword whose value is one subschema, if it is present.
    fn add_parent(&mut self, name: &'static str, types: Types, rule: Rule) {
        let child = self.child(name);
        self.add(name, types, rule, vec![child]);
    }

    fn add(&mut self, name: &'static str, types: Types, rule: Rule, children: Vec<NodeId>) {
        if children != [ABSENT] {
            self.keywords.push(keyword(name, types, rule, children));
        }
    }
}

/// Returns the reason why some documents can be neither accepted nor rejected.
fn problem(nodes: &[Node], patterns: &BTreeMap<&str, Pattern>) -> Option<String> {
    if let Some(pattern) = patterns.values().find(|pattern| !pattern.is_supported()) {
        return Some(format!(
            "the pattern {:?} is invalid or too large, or uses a feature such as backreferences or atomic groups",
            abbreviate(&pattern.source)
        ));
    }
    let mut lengths = vec![None; nodes.len()];
    (0..nodes.len()).any(|id| chain_length(nodes, id, 0, &mut lengths).is_none()).then(|| {
        format!("its references form a cycle, or apply more than {CHAIN_MAX} levels to one value")
    })
}

/// Returns the levels of subschemas that a node applies to its own value, or `None` if they exceed [`CHAIN_MAX`].
fn chain_length(
    nodes: &[Node],
    id: NodeId,
    depth: usize,
    lengths: &mut [Option<usize>],
) -> Option<usize> {
    if lengths[id].is_none() && depth <= CHAIN_MAX {
        let keywords = nodes[id].keywords.iter();
        let same_value =
            keywords.filter(|it| it.types == ANY || matches!(it.rule, Rule::Dependent(_)));
        let length =
            same_value.flat_map(|keyword| &keyword.children).try_fold(0, |longest, child| {
                Some(chain_length(nodes, *child, depth + 1, lengths)?.max(longest))
            })?;
        lengths[id] = Some(length + 1);
    }
    lengths[id].filter(|length| *length <= CHAIN_MAX)
}

fn keyword(name: &'static str, types: Types, rule: Rule, children: Vec<NodeId>) -> Keyword {
    let text = |text: &str| 1 + text.len() / 64;
    let weight = match &rule {
        Rule::Enum(values) => values.iter().map(Json::weight).sum(),
        Rule::Required(names) => names.iter().map(|name| text(name)).sum(),
        Rule::Properties { names, patterns } => {
            let sources = patterns.iter().map(|pattern| &*pattern.source);
            names.iter().map(String::as_str).chain(sources).map(text).sum()
        }
        Rule::MultipleOf(unit) => DIVISION_STEPS * unit.weight(),
        Rule::Pattern(pattern) => text(&pattern.source),
        Rule::Dependent(name) => text(name),
        _ => children.len(),
    };
    Keyword { name, types, rule, children, weight: 1 + weight }
}

fn types(json: &Json<'_>) -> Option<Types> {
    json.as_array().unwrap_or(std::slice::from_ref(json)).iter().try_fold(0, |all, name| {
        Some(all | TYPES.iter().find(|(known, _)| name.as_str() == Some(known))?.1)
    })
}

fn required(json: &Json<'_>) -> Option<Rule> {
    let mut names: Vec<_> = json.as_strings()?.into_iter().map(str::to_owned).collect();
    names.sort_unstable();
    Some(Rule::Required(names))
}
