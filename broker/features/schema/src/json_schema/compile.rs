//! Converts the subschemas that the main document can reach to keywords, which are the same for all drafts.

use std::collections::BTreeMap;

use super::resolve::{Address, Resolver};
use super::{
    ABSENT, ANY, ARRAY, BOOLEAN, Bound, INTEGER, JsonSchema, Keyword, NULL, NUMBER, NodeId, OBJECT,
    Pattern, Rule, STRING, Types,
};
use crate::document::{Json, Member};
use crate::{Budget, SchemaError};

const TYPES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", NUMBER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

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
        let mut resolver = Resolver::default();
        for (name, document) in references {
            resolver.add(name, document, budget)?;
        }
        resolver.add("", root, budget)?;
        let (ids, patterns, pending, keywords) = Default::default();
        let nodes = vec![Vec::new()];
        let mut compiler = Compiler {
            resolver,
            budget,
            root,
            nodes,
            ids,
            patterns,
            pending,
            json: root,
            draft: 0,
            keywords,
        };
        compiler.node(root);
        while let Some((id, json)) = compiler.pending.pop() {
            (compiler.json, compiler.draft) = (json, compiler.resolver.draft(json));
            compiler.compile()?;
            compiler.keywords.shrink_to_fit();
            compiler.budget.charge(size_of_val(compiler.keywords.as_slice()))?;
            compiler.nodes[id] = std::mem::take(&mut compiler.keywords);
        }
        let nodes = compiler.nodes;
        let has_unevaluated =
            nodes.iter().flatten().any(|keyword| keyword.rule == Rule::Unevaluated);
        Ok(Self { nodes, has_unevaluated, title: root.text("title").map(str::to_owned) })
    }
}

struct Compiler<'a> {
    resolver: Resolver<'a>,
    budget: &'a mut Budget,
    root: &'a Json<'a>,
    nodes: Vec<Vec<Keyword>>,
    ids: BTreeMap<Address<'a>, NodeId>,
    patterns: BTreeMap<&'a str, Pattern>,
    pending: Vec<(NodeId, &'a Json<'a>)>,
    /// The subschema that is being compiled. `draft` and `keywords` belong to it.
    json: &'a Json<'a>,
    draft: u16,
    keywords: Vec<Keyword>,
}

impl<'a> Compiler<'a> {
    fn compile(&mut self) -> Result<(), SchemaError> {
        match self.json {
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
                self.unevaluated();
            }
            other => return Err(SchemaError::NotASchema(other.print(false))),
        }
        Ok(())
    }

    fn references(&mut self) -> Result<(), SchemaError> {
        for name in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(reference) = self.read(name, Json::as_str)? else { continue };
            let target = self.resolver.resolve(self.json, reference);
            let mut target = target.ok_or_else(|| SchemaError::Undefined(reference.to_owned()))?;
            if name != "$ref" {
                target =
                    self.resolver.dynamic_override(self.root, reference, target).unwrap_or(target);
            }
            let children = vec![self.node(target)];
            self.add(name, ANY, Rule::AllOf, children);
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
                    Some(json @ Json::Number(limit))
                        if types == NUMBER || json.as_count().is_some() =>
                    {
                        *limit
                    }
                    Some(_) => return Err(self.invalid(name)),
                };
                let has_flag =
                    types == NUMBER && self.get(EXCLUSIVE[side]) == Some(&Json::Bool(true));
                let bound = Bound {
                    limit,
                    is_max: side == 1,
                    is_exclusive: has_flag || names == EXCLUSIVE,
                };
                self.add(name, types, Rule::Bound(bound), Vec::new());
            }
        }
        match self.get("multipleOf") {
            None => {}
            Some(Json::Number(unit)) if unit.float() > 0.0 => {
                self.add("multipleOf", NUMBER, Rule::MultipleOf(*unit), Vec::new())
            }
            Some(_) => return Err(self.invalid("multipleOf")),
        }
        Ok(())
    }

    fn objects(&mut self) -> Result<(), SchemaError> {
        if let Some(rule) = self.read("required", required)? {
            self.add("required", OBJECT, rule, Vec::new());
        }
        let (named, matched) = (self.members("properties")?, self.members("patternProperties")?);
        let mut children: Vec<_> =
            named.iter().chain(matched).map(|member| self.node(&member.value)).collect();
        children.push(self.child("additionalProperties"));
        let names = named.iter().map(|member| member.key.to_string()).collect();
        let patterns =
            matched.iter().map(|member| self.pattern(&member.key)).collect::<Result<_, _>>()?;
        self.add("properties", OBJECT, Rule::Properties { names, patterns }, children);
        self.add_parent("propertyNames", OBJECT, Rule::PropertyNames);
        for name in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for Member { key, value, .. } in self.members(name)? {
                let child = match required(value) {
                    Some(rule) => {
                        self.nodes.push(vec![keyword(name, OBJECT, rule, Vec::new())]);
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
        self.add_parent(
            "contains",
            ARRAY,
            Rule::Contains { min, max, evaluates: self.draft >= 2020 },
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
                let children = branches.iter().map(|branch| self.node(branch)).collect();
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

    fn unevaluated(&mut self) {
        for (name, types) in [("unevaluatedProperties", OBJECT), ("unevaluatedItems", ARRAY)] {
            let child = self.child(name);
            let mut parents = self
                .keywords
                .iter_mut()
                .filter(|other| other.types & types != 0 && !other.children.is_empty());
            match (parents.next(), parents.next()) {
                // Here the keyword equals `additionalProperties` or `additionalItems`, which can be compared precisely.
                (Some(only), None) if only.types == types && only.last() == ABSENT => {
                    only.children.pop();
                    only.children.push(child);
                }
                _ => self.add(name, types, Rule::Unevaluated, vec![child]),
            }
        }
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
        *self.ids.entry(json).or_insert_with(|| {
            self.pending.push((self.nodes.len(), json));
            self.nodes.push(Vec::new());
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

fn keyword(name: &'static str, types: Types, rule: Rule, children: Vec<NodeId>) -> Keyword {
    let text = |text: &str| 1 + text.len() / 64;
    let weight = match &rule {
        Rule::Enum(values) => values.iter().map(Json::weight).sum(),
        Rule::Required(names) => names.iter().map(|name| text(name)).sum(),
        Rule::Properties { names, patterns } => {
            let sources = patterns.iter().map(|pattern| &*pattern.source);
            names.iter().map(String::as_str).chain(sources).map(text).sum()
        }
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
