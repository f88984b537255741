//! The path to a field of a JSON value, spelled with dots, as in jq or `JSONPath`, or as a JSON
//! pointer.

use serde_json::Value;

/// Limits the work for one record, because the console searches inside a node.
const STEPS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// The name of a member, or the position of an element. A negative position counts from the
    /// end.
    Name(String),
    /// Each member or element.
    Any,
}

#[derive(Clone, Debug)]
pub(super) struct Path(Vec<Step>);

impl Path {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let steps = match text.strip_prefix('/') {
            Some(pointer) => {
                let names = pointer.split('/');
                names
                    .map(|name| step(&name.replace("~1", "/").replace("~0", "~")))
                    .collect()
            }
            None => steps(text)?,
        };
        if steps.len() > STEPS_MAX {
            return Err("the path has too many parts");
        }
        Ok(Self(steps))
    }

    /// Reads the text as names between dots, in which no other character has a meaning.
    pub(super) fn literal(text: &str) -> Self {
        let names = text.splitn(STEPS_MAX, '.');
        Self(names.map(|name| Step::Name(name.to_owned())).collect())
    }

    /// Whether the path leads through a field with one of these names.
    pub(super) fn mentions(&self, names: &[String]) -> bool {
        self.0
            .iter()
            .any(|step| matches!(step, Step::Name(name) if names.contains(name)))
    }

    /// Whether the path may lead through this member of the outermost object.
    pub(super) fn may_enter(&self, member: &str) -> bool {
        match self.0.first() {
            // A name with dots takes several steps.
            Some(Step::Name(name)) => member.starts_with(name),
            Some(Step::Any) | None => true,
        }
    }

    /// All values to which the path leads.
    pub(super) fn follow<'a>(&self, json: &'a Value) -> Vec<&'a Value> {
        let mut found = Vec::new();
        collect(json, &self.0, &mut found);
        found
    }
}

fn step(name: &str) -> Step {
    match name {
        "" | "*" => Step::Any,
        _ => Step::Name(name.to_owned()),
    }
}

fn steps(text: &str) -> Result<Vec<Step>, &'static str> {
    // A name such as `$type` keeps its dollar sign.
    let below_root = text
        .strip_prefix('$')
        .filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    let mut rest = below_root.unwrap_or(text);
    let mut steps = Vec::new();
    loop {
        rest = rest.strip_prefix('.').unwrap_or(rest);
        if rest.is_empty() {
            return Ok(steps);
        }
        let (step, after) = first_step(rest)?;
        steps.push(step);
        rest = after;
    }
}

/// Returns the step and the text after it.
fn first_step(text: &str) -> Result<(Step, &str), &'static str> {
    const UNCLOSED: &str = "a `[` in the path has no `]`";
    if text.starts_with('.') {
        return Err("`..` is not supported; give the whole path, with `*` for any name");
    }
    if let Some((name, after)) = quoted(text) {
        return Ok((Step::Name(name.to_owned()), after));
    }
    let Some(inside) = text.strip_prefix('[') else {
        let (name, after) = text.split_at(text.find(['.', '[']).unwrap_or(text.len()));
        return Ok((step(name), after));
    };
    if let Some((name, after)) = quoted(inside) {
        let after = after.strip_prefix(']').ok_or(UNCLOSED)?;
        return Ok((Step::Name(name.to_owned()), after));
    }
    let mut parts = inside.splitn(2, ']');
    let name = parts.next().filter(|name| !name.contains(['?', ':', ',']));
    let name = name
        .ok_or("filters and slices are not supported; `items[*].name=tea` checks every element")?;
    Ok((step(name.trim()), parts.next().ok_or(UNCLOSED)?))
}

/// If the text starts with a part in single or double quotes, returns its content and the text
/// after it.
pub(super) fn quoted(text: &str) -> Option<(&str, &str)> {
    let quote = text
        .chars()
        .next()
        .filter(|first| ['"', '\''].contains(first))?;
    text.strip_prefix(quote)?.split_once(quote)
}

fn collect<'a>(json: &'a Value, steps: &[Step], found: &mut Vec<&'a Value>) {
    match steps {
        [] => found.push(json),
        [Step::Any, rest @ ..] => {
            let elements = json.as_array().into_iter().flatten();
            let members = json
                .as_object()
                .into_iter()
                .flat_map(serde_json::Map::values);
            for child in elements.chain(members) {
                collect(child, rest, found);
            }
        }
        [Step::Name(_), ..] => {
            // A name may itself contain dots, and then takes several steps.
            let mut name = String::new();
            let mut rest = steps;
            while let [Step::Name(part), after @ ..] = rest {
                name.push_str(part);
                if let Some(child) = child(json, &name) {
                    collect(child, after, found);
                }
                name.push('.');
                rest = after;
            }
        }
    }
}

fn child<'a>(json: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Array(elements) = json else {
        return json.get(name);
    };
    let position: usize = match name.strip_prefix('-') {
        Some(from_end) => elements.len().checked_sub(from_end.parse().ok()?)?,
        None => name.parse().ok()?,
    };
    elements.get(position)
}
