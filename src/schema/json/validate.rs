//! Validates a value before it becomes a record.

use std::collections::HashSet;

use serde_json::{Map, Value};

use super::{ANY, Combination, JsonSchema, Rule, Typed, identity};
use crate::RecordError;
use crate::digits::Digits;
use crate::limits::{Budget, WALK_DEPTH_MAX};
use crate::number::Exact;

type Checked = Result<(), RecordError>;

impl JsonSchema {
    pub(crate) fn encode(&self, value: &Value, digits: &Digits) -> Result<Vec<u8>, RecordError> {
        let schema = match self.for_validation.as_deref() {
            None => self,
            Some(Ok(exact)) => exact,
            Some(Err(error)) => {
                return Err(RecordError::new(format!(
                    "cannot validate with this schema: {error}"
                )));
            }
        };
        let mut validator = Validator {
            schema,
            digits,
            budget: Budget::default(),
            depth: 0,
            undecided: false,
            scope: Vec::new(),
            is_tracking: false,
            evaluated: Vec::new(),
        };
        validator.check(schema.root, value)?;
        Ok(value.to_string().into_bytes())
    }
}

struct Validator<'a> {
    schema: &'a JsonSchema,
    digits: &'a Digits,
    budget: Budget,
    depth: usize,
    /// The current error is not a verdict on the value, so `not` and `anyOf` must pass it on.
    undecided: bool,
    /// The resources with dynamic anchors through which validation has come to the current rule,
    /// the outermost first.
    scope: Vec<usize>,
    /// Whether an `unevaluated` keyword applies to the current value.
    is_tracking: bool,
    /// The positions of the items or properties that matching rules have evaluated, for each
    /// tracked value from the outermost on.
    evaluated: Vec<usize>,
}

impl Validator<'_> {
    fn give_up(&mut self, reason: String) -> RecordError {
        self.undecided = true;
        RecordError::new(reason)
    }

    /// The reason why the value does not match, if it does not.
    fn mismatch(&mut self, id: usize, value: &Value) -> Result<Option<RecordError>, RecordError> {
        let evaluated = self.evaluated.len();
        let result = self.check(id, value);
        if result.is_err() {
            self.evaluated.truncate(evaluated);
        }
        self.budget.check()?;
        match result {
            Err(error) if self.undecided => Err(error),
            other => Ok(other.err()),
        }
    }

    fn check(&mut self, id: usize, value: &Value) -> Checked {
        let text = value.as_str().or_else(|| self.digits.text(value));
        self.budget
            .spend(Budget::VALUE_BYTES + text.map_or(0, str::len))?;
        if self.depth == WALK_DEPTH_MAX {
            return Err(self.give_up(format!(
                "validation exceeds the limit of {WALK_DEPTH_MAX} nested schemas"
            )));
        }
        let scope = self.scope.len();
        self.scope.extend(self.schema.resources.get(&id));
        self.depth += 1;
        let result = self.rule(&self.schema.rules[id], value);
        self.depth -= 1;
        self.scope.truncate(scope);
        result
    }

    /// Checks an item, a property or a property's name. What a rule evaluates in there does not
    /// count for the current value.
    fn check_member(&mut self, id: usize, member: &Value) -> Checked {
        let was_tracking = std::mem::replace(&mut self.is_tracking, false);
        let result = self.check(id, member);
        self.is_tracking = was_tracking;
        result
    }

    fn member_matches(&mut self, id: usize, member: &Value) -> Result<bool, RecordError> {
        let was_tracking = std::mem::replace(&mut self.is_tracking, false);
        let result = self.mismatch(id, member);
        self.is_tracking = was_tracking;
        Ok(result?.is_none())
    }

    fn note_evaluated(&mut self, position: usize) {
        if self.is_tracking {
            self.evaluated.push(position);
        }
    }

    fn rule(&mut self, rule: &Rule, value: &Value) -> Checked {
        match rule {
            Rule::Any => Ok(()),
            Rule::Never => Err(RecordError::new("the schema allows no value here")),
            Rule::Same(id) => self.check(*id, value),
            Rule::Combined(Combination::All, parts) => {
                parts.iter().try_for_each(|&part| self.check(part, value))
            }
            Rule::Combined(combination, branches) => {
                self.alternatives(*combination, branches, value)
            }
            Rule::Enum(values) => require(
                values.contains(&self.identity(value)?),
                "one of the listed values",
                value,
            ),
            Rule::Not(id) => require(
                self.mismatch(*id, value)?.is_some(),
                "a value that \"not\" allows",
                value,
            ),
            Rule::Conditional([condition, then, otherwise]) => {
                match self.mismatch(*condition, value)? {
                    None => self.check(*then, value),
                    Some(_) => self.check(*otherwise, value),
                }
            }
            Rule::Typed(typed) => match (typed.name, value) {
                ("array", Value::Array(items)) => self.array(typed, items),
                ("object", Value::Object(members)) => self.object(typed, members, value),
                _ => self.scalar(typed, value),
            },
            Rule::Dynamic { anchor, fallback } => {
                let outermost = self.dynamic_anchor(anchor)?;
                self.check(outermost.unwrap_or(*fallback), value)
            }
            Rule::Unevaluated {
                rule,
                items,
                properties,
            } => match value {
                Value::Array(_) if *items != ANY => self.unevaluated(*rule, *items, value),
                Value::Object(_) if *properties != ANY => {
                    self.unevaluated(*rule, *properties, value)
                }
                _ => self.check(*rule, value),
            },
        }
    }

    fn dynamic_anchor(&mut self, name: &str) -> Result<Option<usize>, RecordError> {
        self.budget.spend(self.scope.len() * name.len())?;
        let anchors = &self.schema.dynamic_anchors;
        Ok(self
            .scope
            .iter()
            .find_map(|resource| anchors.get(resource)?.get(name).copied()))
    }

    /// Checks the value against `rule`, and then the members that this has not evaluated against
    /// `rest`.
    fn unevaluated(&mut self, rule: usize, rest: usize, value: &Value) -> Checked {
        let start = self.evaluated.len();
        let was_tracking = std::mem::replace(&mut self.is_tracking, true);
        let result = self.check(rule, value);
        self.is_tracking = was_tracking;
        let evaluated: HashSet<_> = self.evaluated.drain(start..).collect();
        result?;
        let mut check = |position: usize, member: &Value| {
            self.note_evaluated(position);
            if evaluated.contains(&position) {
                return self.budget.spend(Budget::VALUE_BYTES);
            }
            self.check_member(rest, member)
        };
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            check(index, item).map_err(|error| error.within(&index))?;
        }
        for (position, (name, member)) in value.as_object().into_iter().flatten().enumerate() {
            check(position, member).map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn alternatives(
        &mut self,
        combination: Combination,
        branches: &[usize],
        value: &Value,
    ) -> Checked {
        // Every branch that matches adds to what is evaluated.
        let first_suffices = combination == Combination::Any && !self.is_tracking;
        let mut matches = 0;
        let mut deepest = RecordError::expected("one of the schema's alternatives", value);
        for &branch in branches {
            match self.mismatch(branch, value)? {
                None if first_suffices => return Ok(()),
                None => matches += 1,
                Some(error) if error.depth() > deepest.depth() => deepest = error,
                Some(_) => {}
            }
        }
        if matches == 0 {
            return Err(deepest);
        }
        require(
            combination == Combination::Any || matches == 1,
            "a match with only one branch of oneOf",
            value,
        )
    }

    fn identity(&mut self, value: &Value) -> Result<String, RecordError> {
        let text = identity(value, self.digits);
        self.budget.spend(text.len() * 8).map(|()| text)
    }

    fn is_match(&mut self, pattern: &str, text: &str) -> Result<bool, RecordError> {
        self.budget.spend(pattern.len() + text.len() * 8)?;
        self.schema
            .patterns
            .is_match(pattern, text)
            .map_err(|reason| self.give_up(reason))
    }

    fn scalar(&mut self, typed: &Typed, value: &Value) -> Checked {
        if matches!(typed.name, "integer" | "number")
            && let Some(number) = self.digits.exact(value)
        {
            return self.number(typed, &number);
        }
        match (typed.name, value) {
            ("null", Value::Null) | ("boolean", Value::Bool(_)) => Ok(()),
            ("string", Value::String(text)) => {
                if let Some(pattern) = &typed.pattern {
                    require(
                        self.is_match(pattern, text)?,
                        &format!("a match for {pattern}"),
                        value,
                    )?;
                }
                count_bounds(typed, "Length", text.chars().count())
            }
            (name, _) => require(typed.implied, &format!("a value of type {name}"), value),
        }
    }

    fn number(&mut self, typed: &Typed, number: &Exact) -> Checked {
        let expected =
            |what: &str| RecordError::new(format!("expected {what}, but found {number}"));
        if typed.name == "integer" && !number.is_integer() {
            return Err(expected("an integer"));
        }
        if let Some(factor) = &typed.multiple_of {
            match number.is_multiple_of(factor) {
                Some(true) => {}
                Some(false) => return Err(expected(&format!("a multiple of {factor}"))),
                None => {
                    return Err(
                        self.give_up("multipleOf exceeds the limit of 37 digits".to_owned())
                    );
                }
            }
        }
        bounds(typed, "", number)
    }

    fn array(&mut self, typed: &Typed, items: &[Value]) -> Checked {
        let mut seen = HashSet::new();
        let mut contained = 0;
        for (index, item) in items.iter().enumerate() {
            let id = *typed.tuple.get(index).unwrap_or(&typed.rest);
            self.check_member(id, item)
                .map_err(|error| error.within(&index))?;
            if id != ANY {
                self.note_evaluated(index);
            }
            if typed.unique && !seen.insert(self.identity(item)?) {
                return Err(RecordError::new("the items must be unique").within(&index));
            }
            if let Some(id) = typed.contains
                && self.member_matches(id, item)?
            {
                contained += 1;
                if typed.contains_evaluates {
                    self.note_evaluated(index);
                }
            }
        }
        if typed.contains.is_some() {
            if contained == 0
                && typed
                    .bounds
                    .iter()
                    .all(|bound| bound.keyword != "minContains")
            {
                return Err(RecordError::new("no item matches \"contains\""));
            }
            count_bounds(typed, "Contains", contained)?;
        }
        count_bounds(typed, "Items", items.len())
    }

    fn object(&mut self, typed: &Typed, members: &Map<String, Value>, whole: &Value) -> Checked {
        for (position, (name, value)) in members.iter().enumerate() {
            let is_evaluated = self
                .property(typed, name, value)
                .map_err(|error| error.within(name))?;
            if is_evaluated {
                self.note_evaluated(position);
            }
            if let Some(&id) = typed.dependent_schemas.get(name) {
                self.check(id, whole)?;
            }
        }
        for name in members
            .keys()
            .filter_map(|name| typed.dependent_required.get(name))
            .chain([&typed.required])
            .flatten()
        {
            self.budget.spend(name.len())?;
            if !members.contains_key(name) {
                return Err(RecordError::new("this required property is missing").within(name));
            }
        }
        count_bounds(typed, "Properties", members.len())
    }

    /// Returns whether any keyword has evaluated the property.
    fn property(&mut self, typed: &Typed, name: &str, value: &Value) -> Result<bool, RecordError> {
        self.budget.spend(name.len())?;
        if typed.property_names != ANY {
            self.check_member(typed.property_names, &name.into())?;
        }
        let mut matches_pattern = false;
        for (pattern, &id) in &typed.pattern_properties {
            if self.is_match(pattern, name)? {
                self.check_member(id, value)?;
                matches_pattern = true;
            }
        }
        let rest = if matches_pattern { ANY } else { typed.rest };
        let id = *typed.properties.get(name).unwrap_or(&rest);
        self.check_member(id, value)?;
        Ok(matches_pattern || id != ANY)
    }
}

fn require(holds: bool, expected: &str, value: &Value) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(RecordError::expected(expected, value))
    }
}

/// Like [`bounds`], for a length or a count.
fn count_bounds(typed: &Typed, suffix: &str, count: usize) -> Checked {
    if typed.bounds.is_empty() {
        return Ok(());
    }
    bounds(typed, suffix, &Exact::of(&count.into()))
}

/// Checks the bounds whose keywords end with `suffix`.
fn bounds(typed: &Typed, suffix: &str, number: &Exact) -> Checked {
    match typed
        .bounds
        .iter()
        .find(|bound| bound.keyword.ends_with(suffix) && !bound.allows(number))
    {
        Some(bound) => Err(RecordError::new(format!(
            "{} is {}, but found {number}",
            bound.keyword, bound.limit
        ))),
        None => Ok(()),
    }
}
