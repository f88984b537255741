//! Validates a value before it becomes a record.

use std::collections::HashSet;

use serde_json::{Map, Number, Value};

use super::number::is_multiple;
use super::{ANY, Combination, JsonSchema, Rule, Typed, identity};
use crate::RecordError;
use crate::limits::{Budget, WALK_DEPTH_MAX};

type Checked = Result<(), RecordError>;

impl JsonSchema {
    pub(crate) fn encode(&self, value: &Value) -> Result<Vec<u8>, RecordError> {
        if let Some(keyword) = self.unchecked {
            return Err(RecordError::new(format!(
                "validation does not support this schema's use of {keyword}"
            )));
        }
        let mut validator = Validator {
            schema: self,
            budget: Budget::default(),
            depth: 0,
            undecided: false,
        };
        validator.check(self.root, value)?;
        Ok(value.to_string().into_bytes())
    }
}

struct Validator<'a> {
    schema: &'a JsonSchema,
    budget: Budget,
    depth: usize,
    /// The current error is not a verdict on the value, so `not` and `anyOf` must pass it on.
    undecided: bool,
}

impl Validator<'_> {
    fn give_up(&mut self, reason: String) -> RecordError {
        self.undecided = true;
        RecordError::new(reason)
    }

    /// The reason why the value does not match, if it does not.
    fn mismatch(&mut self, id: usize, value: &Value) -> Result<Option<RecordError>, RecordError> {
        let result = self.check(id, value);
        self.budget.check()?;
        match result {
            Err(error) if self.undecided => Err(error),
            other => Ok(other.err()),
        }
    }

    fn check(&mut self, id: usize, value: &Value) -> Checked {
        self.budget
            .spend(Budget::VALUE_BYTES + value.as_str().map_or(0, str::len))?;
        if self.depth == WALK_DEPTH_MAX {
            return Err(self.give_up(format!(
                "validation exceeds the limit of {WALK_DEPTH_MAX} nested schemas"
            )));
        }
        self.depth += 1;
        let result = self.rule(&self.schema.rules[id], value);
        self.depth -= 1;
        result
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
        }
    }

    fn alternatives(
        &mut self,
        combination: Combination,
        branches: &[usize],
        value: &Value,
    ) -> Checked {
        let mut matches = 0;
        let mut deepest = RecordError::expected("one of the schema's alternatives", value);
        for &branch in branches {
            match self.mismatch(branch, value)? {
                None if combination == Combination::Any => return Ok(()),
                None => matches += 1,
                Some(error) if error.depth() > deepest.depth() => deepest = error,
                Some(_) => {}
            }
        }
        if matches == 0 {
            Err(deepest)
        } else {
            require(matches == 1, "a match with only one branch of oneOf", value)
        }
    }

    fn identity(&mut self, value: &Value) -> Result<String, RecordError> {
        let text = identity(value);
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
        match (typed.name, value) {
            ("null", Value::Null) | ("boolean", Value::Bool(_)) => Ok(()),
            ("integer" | "number", Value::Number(number)) => {
                require(
                    typed.name == "number" || is_multiple(number, &1.into()),
                    "an integer",
                    value,
                )?;
                if let Some(factor) = &typed.multiple_of {
                    require(
                        is_multiple(number, factor),
                        &format!("a multiple of {factor}"),
                        value,
                    )?;
                }
                bounds(typed, "", number)
            }
            ("string", Value::String(text)) => {
                if let Some(pattern) = &typed.pattern {
                    require(
                        self.is_match(pattern, text)?,
                        &format!("a match for {pattern}"),
                        value,
                    )?;
                }
                bounds(typed, "Length", &text.chars().count().into())
            }
            (name, _) => require(typed.implied, &format!("a value of type {name}"), value),
        }
    }

    fn array(&mut self, typed: &Typed, items: &[Value]) -> Checked {
        let (mut seen, mut contained) = (HashSet::new(), 0_usize);
        for (index, item) in items.iter().enumerate() {
            self.check(*typed.tuple.get(index).unwrap_or(&typed.rest), item)
                .map_err(|error| error.within(&index))?;
            if typed.unique && !seen.insert(self.identity(item)?) {
                return Err(RecordError::new("the items must be unique").within(&index));
            }
            if let Some(id) = typed.contains
                && self.mismatch(id, item)?.is_none()
            {
                contained += 1;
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
            bounds(typed, "Contains", &contained.into())?;
        }
        bounds(typed, "Items", &items.len().into())
    }

    fn object(&mut self, typed: &Typed, members: &Map<String, Value>, whole: &Value) -> Checked {
        for (name, value) in members {
            self.property(typed, name, value)
                .map_err(|error| error.within(name))?;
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
        bounds(typed, "Properties", &members.len().into())
    }

    fn property(&mut self, typed: &Typed, name: &str, value: &Value) -> Checked {
        self.budget.spend(name.len())?;
        if typed.property_names != ANY {
            self.check(typed.property_names, &name.into())?;
        }
        let mut rest = typed.rest;
        for (pattern, &id) in &typed.pattern_properties {
            if self.is_match(pattern, name)? {
                self.check(id, value)?;
                rest = ANY;
            }
        }
        self.check(*typed.properties.get(name).unwrap_or(&rest), value)
    }
}

fn require(holds: bool, expected: &str, value: &Value) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(RecordError::expected(expected, value))
    }
}

/// Checks the bounds whose keywords end with `suffix`.
fn bounds(typed: &Typed, suffix: &str, number: &Number) -> Checked {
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
