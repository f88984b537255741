//! A schema's metadata and rules, which only clients interpret. Each client spells them
//! differently, so they are kept in the form that Confluent's registry gives them.

use md5::{Digest as _, Md5};
use serde_json::{Map, Value, json};

/// The property of the metadata that repeats the version's number.
const VERSION: &str = "confluent:version";
/// The defaults make an empty rule many times larger, so the size of a request does not bound a
/// list well enough.
const RULES_MAX: usize = 1000;

/// The JSON that a member must have.
enum Form {
    /// A string, with its default.
    Text(&'static str),
    Flag,
    /// Strings in any order.
    Set,
    List(&'static Form),
    Map(&'static Form),
    /// The known members, in the order in which they are hashed.
    Object(&'static [(&'static str, Form)]),
}

const TEXT: Form = Form::Text("");
const METADATA: Form = Form::Object(&[
    ("tags", Form::Map(&Form::Set)),
    ("properties", Form::Map(&TEXT)),
    ("sensitive", Form::Set),
]);
const RULES: Form = Form::List(&Form::Object(&[
    ("name", TEXT),
    ("doc", TEXT),
    ("kind", Form::Text("TRANSFORM")),
    ("mode", Form::Text("WRITEREAD")),
    ("type", TEXT),
    ("tags", Form::Set),
    ("params", Form::Map(&TEXT)),
    ("expr", TEXT),
    ("onSuccess", TEXT),
    ("onFailure", TEXT),
    ("disabled", Form::Flag),
]));
const RULE_SET: Form = Form::Object(&[
    ("migrationRules", RULES),
    ("domainRules", RULES),
    ("encodingRules", RULES),
    ("enableAt", TEXT),
]);

fn is_empty(value: &Value) -> bool {
    [Value::Null, json!(""), json!([]), json!({})].contains(value)
}

impl Form {
    /// Fills in defaults, sorts sets and maps, and drops empty members. Unknown members stay,
    /// because a newer client may need them.
    fn normalize(&self, name: &str, value: Value) -> Result<Value, String> {
        let each = |form: &Self, items: Vec<Value>| -> Result<Vec<Value>, String> {
            items
                .into_iter()
                .map(|it| form.normalize(name, it))
                .collect()
        };
        Ok(match (self, value) {
            (Self::Text(default), it) if is_empty(&it) => json!(default),
            (Self::Text(_), it @ (Value::Bool(_) | Value::Number(_))) => it.to_string().into(),
            (Self::Flag, Value::Null) => false.into(),
            (Self::Text(_), it @ Value::String(_))
            | (Self::Flag, it @ Value::Bool(_))
            | (Self::Set | Self::List(_) | Self::Map(_), it @ Value::Null) => it,
            (Self::Set, Value::Array(items)) => {
                let mut items = each(&TEXT, items)?;
                items.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
                items.dedup();
                items.into()
            }
            (Self::List(form), Value::Array(items)) if items.len() <= RULES_MAX => {
                each(form, items)?.into()
            }
            (Self::List(_), Value::Array(_)) => {
                return Err(format!(
                    "the field \"{name}\" may have at most {RULES_MAX} rules"
                ));
            }
            (Self::Map(form), Value::Object(mut members)) => {
                for it in members.values_mut() {
                    *it = form.normalize(name, it.take())?;
                }
                members.sort_keys();
                members.into()
            }
            (Self::Object(known), Value::Object(mut rest)) => {
                let mut members = Map::new();
                for &(name, ref form) in *known {
                    let value = rest.remove(name).unwrap_or_default();
                    members.insert(name.to_owned(), form.normalize(name, value)?);
                }
                members
                    .into_iter()
                    .chain(rest)
                    .filter(|(_, it)| !is_empty(it))
                    .collect()
            }
            (_, it) => {
                return Err(format!(
                    "the field \"{name}\" has a value of the wrong type: {:.50}",
                    it.to_string()
                ));
            }
        })
    }

    fn hash(&self, value: &Value, sum: &mut Md5) {
        match (self, value) {
            (_, Value::String(text)) => sum.update(text),
            (_, Value::Bool(true)) => sum.update([1]),
            (Self::Set, _) => Self::List(&TEXT).hash(value, sum),
            (Self::List(form), Value::Array(items)) => {
                for it in items {
                    form.hash(it, sum);
                }
            }
            (Self::Map(form), Value::Object(members)) => {
                for (key, it) in members {
                    sum.update(key);
                    form.hash(it, sum);
                }
            }
            (Self::Object(known), _) => {
                for (name, form) in *known {
                    form.hash(&value[name], sum);
                }
            }
            _ => {}
        }
    }
}

/// An empty object differs from a missing one, because it is not replaced by that of the previous
/// version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Annotations {
    metadata: Option<Box<Value>>,
    rule_set: Option<Box<Value>>,
}

impl Annotations {
    pub(crate) fn new(metadata: Option<Value>, rule_set: Option<Value>) -> Result<Self, String> {
        let normalize = |form: Form, name, value: Option<Value>| {
            value
                .map(|it| form.normalize(name, it).map(Box::new))
                .transpose()
        };
        Ok(Self {
            metadata: normalize(METADATA, "metadata", metadata)?,
            rule_set: normalize(RULE_SET, "ruleSet", rule_set)?,
        })
    }

    fn parts(&self) -> impl Iterator<Item = (&'static str, Form, &Value)> {
        [
            ("metadata", METADATA, &self.metadata),
            ("ruleSet", RULE_SET, &self.rule_set),
        ]
        .into_iter()
        .filter_map(|(name, form, value)| Some((name, form, value.as_deref()?)))
    }

    pub(crate) fn write_into(&self, object: &mut Value) {
        for (name, _, value) in self.parts() {
            object[name] = value.clone();
        }
    }

    pub(crate) fn hash_into(&self, sum: &mut Md5) {
        for (_, form, value) in self.parts() {
            sum.update([1]);
            form.hash(value, sum);
        }
    }

    /// The bytes of the JSON.
    pub(crate) fn size(&self) -> usize {
        self.parts().map(|(.., it)| it.to_string().len()).sum()
    }

    pub(crate) fn properties(&self) -> Option<&Value> {
        self.metadata.as_ref().map(|it| &it["properties"])
    }

    pub(crate) fn version(&self) -> Option<&str> {
        self.properties()?[VERSION].as_str()
    }

    /// Replaces the version's number, if the metadata has one.
    pub(crate) fn renumber(&mut self, number: i32) {
        if let Some(it) = self
            .metadata
            .as_mut()
            .and_then(|it| it.get_mut("properties")?.get_mut(VERSION))
        {
            *it = number.to_string().into();
        }
    }

    /// Takes each missing part from `earlier`.
    pub(crate) fn inherit(&mut self, earlier: &Self) {
        self.metadata = self.metadata.take().or_else(|| earlier.metadata.clone());
        self.rule_set = self.rule_set.take().or_else(|| earlier.rule_set.clone());
    }

    fn unnumbered_metadata(&self) -> Map<String, Value> {
        let mut members = self
            .metadata
            .as_deref()
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
        if let Some(Value::Object(properties)) = members.get_mut("properties") {
            properties.remove(VERSION);
        }
        members.retain(|_, it| !is_empty(it));
        members
    }

    /// Whether the two differ at most in the version's number.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        if self.version().is_none() && other.version().is_none() {
            return self == other;
        }
        self.rule_set == other.rule_set && self.unnumbered_metadata() == other.unnumbered_metadata()
    }
}
