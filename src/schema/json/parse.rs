//! Checks a JSON Schema and builds its table of rules. A queue replaces recursion.

use std::collections::HashSet;
use std::rc::Rc;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;
use url::Url;

use super::patterns::Patterns;
use super::resolve::{Index, Place};
use super::{ANY, Bound, Combination, JsonSchema, NEVER, Rule, Typed, identity};
use crate::document::{Document, Fault, array, string};
use crate::limits::{Declarations, WALK_DEPTH_MAX};
use crate::{Import, SchemaError};

/// The name of a type, its bounds, and its other keywords.
type Keywords = (
    &'static str,
    &'static [&'static str],
    &'static [&'static str],
);

const RANGE: &[&str] = &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"];
const TYPES: [Keywords; 7] = [
    ("null", &[], &[]),
    ("boolean", &[], &[]),
    ("integer", RANGE, &[]),
    ("number", RANGE, &["multipleOf"]),
    ("string", &["minLength", "maxLength"], &["pattern"]),
    (
        "array",
        &["minItems", "maxItems", "minContains", "maxContains"],
        &[
            "items",
            "prefixItems",
            "uniqueItems",
            "contains",
            "unevaluatedItems",
        ],
    ),
    (
        "object",
        &["minProperties", "maxProperties"],
        &[
            "properties",
            "required",
            "additionalProperties",
            "patternProperties",
            "propertyNames",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
            "unevaluatedProperties",
        ],
    ),
];

impl JsonSchema {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut documents = vec![Document::parse(text)?];
        for import in imports {
            documents
                .push(Document::parse(import.text).map_err(|error| error.in_import(import.name))?);
        }
        let (index, root) =
            index(&documents, imports).map_err(|reason| SchemaError::whole(&reason))?;
        let schema = Self {
            rules: vec![Rule::Any, Rule::Never],
            root: ANY,
            title: root.value["title"].as_str().map(str::to_owned),
            defaults: HashSet::new(),
            connect_bytes: HashSet::new(),
            unchecked: None,
            patterns: Patterns::default(),
        };
        let is_recent = |document: &Document<'_>| {
            document.root["$schema"]
                .as_str()
                .is_some_and(|draft| draft.contains("/draft/20"))
        };
        let mut parser = Parser {
            schema,
            index,
            queue: IndexMap::new(),
            recent: documents.iter().map(is_recent).collect(),
            declarations: Declarations::default(),
        };
        parser.run(root).map_err(|(document, fault)| {
            let error = documents[document].locate(&fault);
            match document {
                0 => error,
                _ => error.in_import(imports[document - 1].name),
            }
        })?;
        Ok((parser.schema, documents[0].root.to_string()))
    }
}

fn index<'a>(
    documents: &'a [Document<'_>],
    imports: &[Import<'_>],
) -> Result<(Index<'a>, Place<'a>), String> {
    let place = |document: usize, base| {
        let value = &documents[document].root;
        Place {
            value,
            document,
            base,
        }
        .enter(value)
    };
    let root = place(
        0,
        Rc::new(Url::parse("schema:///").map_err(|error| error.to_string())?),
    );
    let mut index = Index::default();
    index.name(root.base.as_str(), &root)?;
    index.scan(&root)?;
    for (document, import) in (1..).zip(imports) {
        let address = root
            .join(import.name)
            .map_or_else(|| Rc::clone(&root.base), Rc::new);
        let place = place(document, Rc::clone(&address));
        for name in [import.name, address.as_str(), place.base.as_str()] {
            index.name(name, &place)?;
        }
        index.scan(&place)?;
    }
    Ok((index, root))
}

struct Parser<'a> {
    schema: JsonSchema,
    index: Index<'a>,
    /// The subschemas by their addresses, each with the index of its rule.
    queue: IndexMap<*const Value, (usize, Place<'a>)>,
    /// Whether each document has draft 2019-09 or later, in which the keywords beside `$ref` count.
    recent: Vec<bool>,
    declarations: Declarations,
}

impl<'a> Parser<'a> {
    fn run(&mut self, root: Place<'a>) -> Result<(), (usize, Fault<'a>)> {
        self.schema.root = self.enqueue(root).map_err(|fault| (0, fault))?;
        let mut done = 0;
        while let Some((id, place)) = self.queue.get_index(done).map(|(_, entry)| entry.clone()) {
            self.schema.rules[id] = self.rule(&place).map_err(|fault| (place.document, fault))?;
            if place.value.get("default").is_some() {
                self.schema.defaults.insert(id);
            }
            if place.value["connect.type"] == "bytes" {
                self.schema.connect_bytes.insert(id);
            }
            done += 1;
        }
        for (id, place) in self.queue.values() {
            let target = std::iter::successors(Some(*id), |&id| Some(self.schema.follow(id)))
                .take(WALK_DEPTH_MAX)
                .find(|&id| !matches!(self.schema.rules[id], Rule::Same(_)))
                .ok_or_else(|| {
                    (
                        place.document,
                        Fault(
                            place.value,
                            format!(
                                "$ref forms a cycle or exceeds the limit of {WALK_DEPTH_MAX} steps"
                            ),
                        ),
                    )
                })?;
            if target != *id {
                self.schema.rules[*id] = Rule::Same(target);
            }
        }
        Ok(())
    }

    fn push(&mut self, rule: Rule) -> usize {
        self.schema.rules.push(rule);
        self.schema.rules.len() - 1
    }

    fn enqueue(&mut self, place: Place<'a>) -> Result<usize, Fault<'a>> {
        let address = std::ptr::from_ref(place.value);
        if let Some((id, _)) = self.queue.get(&address) {
            return Ok(*id);
        }
        self.declarations
            .add("")
            .map_err(|reason| Fault(place.value, reason))?;
        let id = self.push(Rule::Any);
        self.queue.insert(address, (id, place));
        Ok(id)
    }

    /// The rule of the first of the keywords that is present.
    fn child(&mut self, place: &Place<'a>, keywords: &[&str]) -> Result<usize, Fault<'a>> {
        keywords
            .iter()
            .find_map(|keyword| place.value.get(keyword))
            .map_or(Ok(ANY), |value| self.enqueue(place.enter(value)))
    }

    fn list(&mut self, place: &Place<'a>, keyword: &str) -> Result<Vec<usize>, Fault<'a>> {
        array(&place.value[keyword], keyword)?
            .iter()
            .map(|value| self.enqueue(place.enter(value)))
            .collect()
    }

    fn rule(&mut self, place: &Place<'a>) -> Result<Rule, Fault<'a>> {
        let value = place.value;
        let has = |keyword: &str| value.get(keyword).is_some();
        match value {
            Value::Bool(allows) => return Ok(Rule::Same(if *allows { ANY } else { NEVER })),
            Value::Object(_) => {}
            _ => {
                return Err(Fault(
                    value,
                    "a schema must be an object or a boolean".to_owned(),
                ));
            }
        }
        let mut parts = Vec::new();
        if let Some(reference) = ["$ref", "$dynamicRef", "$recursiveRef"]
            .iter()
            .find_map(|keyword| value.get(keyword))
        {
            let target = self
                .index
                .resolve(place, string(reference, "$ref")?)
                .ok_or_else(|| {
                    Fault(
                        reference,
                        format!(
                            "{reference} is not in the schema or its references; URLs and files \
                             are never fetched"
                        ),
                    )
                })?;
            let rule = Rule::Same(self.enqueue(target)?);
            if !self.recent[place.document] {
                return Ok(rule);
            }
            parts.push(rule);
        }
        for combination in [Combination::All, Combination::Any, Combination::One] {
            if has(combination.keyword()) {
                let branches = self.list(place, combination.keyword())?;
                parts.push(match branches[..] {
                    [only] => Rule::Same(only),
                    _ => Rule::Combined(combination, branches),
                });
            }
        }
        if has("if") {
            parts.push(Rule::Conditional([
                self.child(place, &["if"])?,
                self.child(place, &["then"])?,
                self.child(place, &["else"])?,
            ]));
        }
        // On their own, the `unevaluated` keywords mean the same as the `additional` ones.
        if (!parts.is_empty() || has("contains") || has("dependentSchemas"))
            && let Some(keyword) = [
                "$dynamicRef",
                "$recursiveRef",
                "unevaluatedItems",
                "unevaluatedProperties",
            ]
            .into_iter()
            .find(|keyword| has(keyword))
        {
            self.schema.unchecked = Some(keyword);
        }
        if has("not") {
            parts.push(Rule::Not(self.child(place, &["not"])?));
        }
        if has("enum") {
            parts.push(Rule::Enum(
                array(&value["enum"], "enum")?
                    .iter()
                    .map(identity)
                    .collect(),
            ));
        }
        if has("const") {
            parts.push(Rule::Enum([identity(&value["const"])].into()));
        }
        if let Some(names) = value.get("type") {
            parts.push(self.types(place, names)?);
        } else {
            for keywords @ (name, bounds, others) in TYPES {
                if name != "integer" && bounds.iter().chain(others).any(|keyword| has(keyword)) {
                    parts.push(self.typed(place, keywords)?);
                }
            }
        }
        Ok(self.combine(Combination::All, parts))
    }

    fn combine(&mut self, combination: Combination, mut parts: Vec<Rule>) -> Rule {
        if parts.len() <= 1 {
            return parts.pop().unwrap_or(Rule::Same(ANY));
        }
        Rule::Combined(
            combination,
            parts
                .into_iter()
                .map(|part| match part {
                    Rule::Same(id) => id,
                    rule => self.push(rule),
                })
                .collect(),
        )
    }

    fn types(&mut self, place: &Place<'a>, names: &'a Value) -> Result<Rule, Fault<'a>> {
        let names = match names {
            Value::Array(names) if !names.is_empty() => names,
            name => std::slice::from_ref(name),
        };
        if let Some(name) = names
            .iter()
            .find(|&name| !TYPES.iter().any(|known| name == known.0))
        {
            return Err(Fault(
                name,
                format!(
                    "unknown type {name}; use one of {}",
                    TYPES.map(|known| known.0).join(", ")
                ),
            ));
        }
        let parts = TYPES
            .into_iter()
            .filter(|known| names.iter().any(|name| name == known.0))
            .map(|known| self.typed(place, known))
            .collect::<Result<_, _>>()?;
        Ok(self.combine(Combination::Any, parts))
    }

    fn typed(&mut self, place: &Place<'a>, (name, limits, _): Keywords) -> Result<Rule, Fault<'a>> {
        let value = place.value;
        self.declarations
            .add(name)
            .map_err(|reason| Fault(value, reason))?;
        let mut typed = Typed {
            name,
            implied: value.get("type").is_none(),
            bounds: bounds(value, limits)?,
            ..Typed::default()
        };
        match name {
            "integer" | "number" => {
                if let Some(factor) = value.get("multipleOf") {
                    if factor.as_f64() <= Some(0.0) {
                        return Err(Fault(
                            factor,
                            "multipleOf must be a positive number".to_owned(),
                        ));
                    }
                    typed.multiple_of = factor.as_number().cloned();
                }
            }
            "string" => {
                if let Some(pattern) = value.get("pattern") {
                    typed.pattern = Some(string(pattern, "pattern")?.to_owned());
                }
            }
            "array" => {
                let (tuple, rest) = if value["items"].is_array() {
                    ("items", "additionalItems")
                } else {
                    ("prefixItems", "items")
                };
                if value.get(tuple).is_some() {
                    typed.tuple = self.list(place, tuple)?;
                }
                if value.get("contains").is_some() {
                    typed.contains = Some(self.child(place, &["contains"])?);
                }
                typed.rest = self.child(place, &[rest, "unevaluatedItems"])?;
                typed.unique = value["uniqueItems"] == true;
            }
            "object" => self.object(place, &mut typed)?,
            _ => {}
        }
        Ok(Rule::Typed(Box::new(typed)))
    }

    fn object(&mut self, place: &Place<'a>, typed: &mut Typed) -> Result<(), Fault<'a>> {
        typed.rest = self.child(place, &["additionalProperties", "unevaluatedProperties"])?;
        typed.property_names = self.child(place, &["propertyNames"])?;
        if let Some(required) = place.value.get("required") {
            typed.required = names(required, "required")?;
        }
        for keyword in [
            "properties",
            "patternProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ] {
            let Some(members) = place.value.get(keyword) else {
                continue;
            };
            for (name, value) in members
                .as_object()
                .ok_or_else(|| Fault(members, format!("{keyword} must be an object")))?
            {
                let rules = match (keyword, value) {
                    ("properties", _) => &mut typed.properties,
                    ("patternProperties", _) => &mut typed.pattern_properties,
                    ("dependentRequired", _) | ("dependencies", Value::Array(_)) => {
                        typed
                            .dependent_required
                            .insert(name.clone(), names(value, "a dependency")?);
                        continue;
                    }
                    _ => &mut typed.dependent_schemas,
                };
                rules.insert(name.clone(), self.enqueue(place.enter(value))?);
            }
        }
        Ok(())
    }
}

fn names<'a>(value: &'a Value, what: &str) -> Result<IndexSet<String>, Fault<'a>> {
    array(value, what)?
        .iter()
        .map(|name| string(name, "the name of a property").map(str::to_owned))
        .collect()
}

fn bounds<'a>(schema: &'a Value, keywords: &[&'static str]) -> Result<Vec<Bound>, Fault<'a>> {
    let mut bounds = Vec::new();
    for &keyword in keywords {
        let limit = match (keyword, schema.get(keyword)) {
            (_, Some(Value::Number(limit))) => Some(limit),
            (_, None) => None,
            // In draft 4 these two are flags.
            ("exclusiveMinimum", Some(Value::Bool(set))) => {
                schema["minimum"].as_number().filter(|_| *set)
            }
            ("exclusiveMaximum", Some(Value::Bool(set))) => {
                schema["maximum"].as_number().filter(|_| *set)
            }
            (_, Some(other)) => return Err(Fault(other, format!("{keyword} must be a number"))),
        };
        bounds.extend(limit.map(|limit| Bound {
            keyword,
            limit: limit.clone(),
        }));
    }
    Ok(bounds)
}
