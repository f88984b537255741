//! Checks a JSON Schema and builds its table of rules. A queue replaces recursion.

use std::collections::HashMap;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

use super::resolve::{Draft, Index, Place, RECURSIVE_ANCHOR};
use super::{ANY, Bound, Combination, JsonSchema, NEVER, Rule, Typed, identity};
use crate::digits::Digits;
use crate::document::{Fault, array, string};
use crate::limits::{Declarations, WALK_DEPTH_MAX};

/// The name of a type, its bounds, and its other keywords.
type Keywords = (
    &'static str,
    &'static [&'static str],
    &'static [&'static str],
);

const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// A table for comparisons treats these like `$ref`, `items` and `additionalProperties`.
const SIMPLIFIED: [&str; 4] = [
    "$dynamicRef",
    "$recursiveRef",
    "unevaluatedItems",
    "unevaluatedProperties",
];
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

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Comparison,
    Validation,
}

pub(super) struct Table {
    pub(super) schema: JsonSchema,
    /// Whether a subschema has one of the [`SIMPLIFIED`] keywords.
    pub(super) has_simplified: bool,
}

/// An error comes with the number of its document.
pub(super) fn table<'a>(
    index: Index<'a>,
    root: Place<'a>,
    purpose: Purpose,
    digits: &'a Digits,
) -> Result<Table, (usize, Fault<'a>)> {
    let schema = JsonSchema {
        rules: vec![Rule::Any, Rule::Never],
        title: root.value["title"].as_str().map(str::to_owned),
        ..JsonSchema::default()
    };
    let mut parser = Parser {
        schema,
        purpose,
        digits,
        index,
        queue: IndexMap::new(),
        has_simplified: false,
        declarations: Declarations::default(),
    };
    parser.run(root)?;
    Ok(Table {
        schema: parser.schema,
        has_simplified: parser.has_simplified,
    })
}

struct Parser<'a> {
    schema: JsonSchema,
    purpose: Purpose,
    digits: &'a Digits,
    index: Index<'a>,
    /// The subschemas by their addresses, each with the index of its rule.
    queue: IndexMap<*const Value, (usize, Place<'a>)>,
    has_simplified: bool,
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
            if self.purpose == Purpose::Validation {
                self.note_resource(id, &place)
                    .map_err(|fault| (place.document, fault))?;
            }
            done += 1;
        }
        match self.purpose {
            Purpose::Comparison => self.shorten_references(),
            // A dynamic reference depends on each resource that a chain of references passes.
            Purpose::Validation => Ok(()),
        }
    }

    /// Notes the resource of a rule, and enqueues the resource's dynamic anchors if this is its
    /// first rule.
    fn note_resource(&mut self, id: usize, place: &Place<'a>) -> Result<(), Fault<'a>> {
        let Some((resource, anchors)) = self.index.dynamic_anchors(place) else {
            return Ok(());
        };
        self.schema.resources.insert(id, resource);
        if self.schema.dynamic_anchors.contains_key(&resource) {
            return Ok(());
        }
        let anchors = anchors.to_vec();
        let mut rules = HashMap::new();
        for (name, anchor) in anchors {
            rules
                .entry(name.to_owned())
                .or_insert(self.enqueue(anchor)?);
        }
        self.schema.dynamic_anchors.insert(resource, rules);
        Ok(())
    }

    /// Makes each `$ref` point to the end of its chain.
    fn shorten_references(&mut self) -> Result<(), (usize, Fault<'a>)> {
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

    fn index_of(&mut self, rule: Rule) -> usize {
        match rule {
            Rule::Same(id) => id,
            rule => self.push(rule),
        }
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

    /// The rule for the items or the properties that an array or an object does not list.
    fn rest(
        &mut self,
        place: &Place<'a>,
        additional: &str,
        unevaluated: &str,
    ) -> Result<usize, Fault<'a>> {
        match self.purpose {
            Purpose::Comparison => self.child(place, &[additional, unevaluated]),
            Purpose::Validation => self.child(place, &[additional]),
        }
    }

    fn reference(&mut self, place: &Place<'a>, keyword: &str) -> Result<Rule, Fault<'a>> {
        let reference = &place.value[keyword];
        let text = string(reference, keyword)?;
        let Some(target) = self.index.resolve(place, text) else {
            return Err(Fault(
                reference,
                format!(
                    "{reference} is not in the schema or its references; URLs and files are never \
                     fetched"
                ),
            ));
        };
        // A reference is dynamic only if its static target is a dynamic anchor of that name.
        let anchor = match keyword {
            "$dynamicRef" => target.value["$dynamicAnchor"]
                .as_str()
                .filter(|name| text.split_once('#').is_some_and(|(_, it)| it == *name)),
            "$recursiveRef" if target.value["$recursiveAnchor"] == true => Some(RECURSIVE_ANCHOR),
            _ => None,
        };
        let id = self.enqueue(target)?;
        Ok(match anchor {
            Some(anchor) if self.purpose == Purpose::Validation => Rule::Dynamic {
                anchor: anchor.to_owned(),
                fallback: id,
            },
            _ => Rule::Same(id),
        })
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
        self.has_simplified |= SIMPLIFIED.into_iter().any(has);
        let mut parts = Vec::new();
        for keyword in REFERENCES.into_iter().filter(|keyword| has(keyword)) {
            let rule = self.reference(place, keyword)?;
            if place.draft == Draft::UpTo7 {
                return Ok(rule);
            }
            parts.push(rule);
            if self.purpose == Purpose::Comparison {
                break;
            }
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
        if has("not") {
            parts.push(Rule::Not(self.child(place, &["not"])?));
        }
        if has("enum") {
            parts.push(Rule::Enum(
                array(&value["enum"], "enum")?
                    .iter()
                    .map(|it| identity(it, self.digits))
                    .collect(),
            ));
        }
        if has("const") {
            parts.push(Rule::Enum([identity(&value["const"], self.digits)].into()));
        }
        if let Some(names) = value.get("type") {
            parts.push(self.types(place, names)?);
        } else {
            for (name, bounds, others) in TYPES {
                if name != "integer" && bounds.iter().chain(others).any(|keyword| has(keyword)) {
                    parts.push(self.typed(place, name, bounds)?);
                }
            }
        }
        let rule = self.combine(Combination::All, parts);
        let has_unevaluated = has("unevaluatedItems") || has("unevaluatedProperties");
        if self.purpose == Purpose::Comparison || !has_unevaluated {
            return Ok(rule);
        }
        Ok(Rule::Unevaluated {
            rule: self.index_of(rule),
            items: self.child(place, &["unevaluatedItems"])?,
            properties: self.child(place, &["unevaluatedProperties"])?,
        })
    }

    fn combine(&mut self, combination: Combination, mut parts: Vec<Rule>) -> Rule {
        if parts.len() <= 1 {
            return parts.pop().unwrap_or(Rule::Same(ANY));
        }
        Rule::Combined(
            combination,
            parts.into_iter().map(|part| self.index_of(part)).collect(),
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
            .map(|(name, limits, _)| self.typed(place, name, limits))
            .collect::<Result<_, _>>()?;
        Ok(self.combine(Combination::Any, parts))
    }

    fn typed(
        &mut self,
        place: &Place<'a>,
        name: &'static str,
        limits: &'static [&'static str],
    ) -> Result<Rule, Fault<'a>> {
        let value = place.value;
        self.declarations
            .add(name)
            .map_err(|reason| Fault(value, reason))?;
        let mut typed = Typed {
            name,
            implied: value.get("type").is_none(),
            bounds: bounds(value, limits, self.digits)?,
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
                    typed.multiple_of = self.digits.exact(factor);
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
                    typed.contains_evaluates = place.draft != Draft::Of2019;
                }
                typed.rest = self.rest(place, rest, "unevaluatedItems")?;
                typed.unique = value["uniqueItems"] == true;
            }
            "object" => self.object(place, &mut typed)?,
            _ => {}
        }
        Ok(Rule::Typed(Box::new(typed)))
    }

    fn object(&mut self, place: &Place<'a>, typed: &mut Typed) -> Result<(), Fault<'a>> {
        typed.rest = self.rest(place, "additionalProperties", "unevaluatedProperties")?;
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

fn bounds<'a>(
    schema: &'a Value,
    keywords: &[&'static str],
    digits: &Digits,
) -> Result<Vec<Bound>, Fault<'a>> {
    let mut bounds = Vec::new();
    for &keyword in keywords {
        let limit = match (keyword, schema.get(keyword)) {
            (_, Some(limit @ Value::Number(_))) => digits.exact(limit),
            (_, None) => None,
            // In draft 4 these two are flags.
            ("exclusiveMinimum", Some(Value::Bool(set))) => {
                digits.exact(&schema["minimum"]).filter(|_| *set)
            }
            ("exclusiveMaximum", Some(Value::Bool(set))) => {
                digits.exact(&schema["maximum"]).filter(|_| *set)
            }
            (_, Some(other)) => return Err(Fault(other, format!("{keyword} must be a number"))),
        };
        bounds.extend(limit.map(|limit| Bound { keyword, limit }));
    }
    Ok(bounds)
}
