//! The compatibility level and the mode, of a subject or of the whole registry.

use serde_json::{Value, json};

use super::{Case, Decision};
use crate::entry::{Entry, Setting};
use crate::reply::{Code, Reply, Result, unsupported};

/// The first of each list is the default.
const LEVELS: &[&str] = &[
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];
const MODES: &[&str] = &["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
/// The stored name of the field that a PUT calls `compatibility`.
const LEVEL: &str = "compatibilityLevel";
/// If another registry has stored one of these, ottla would register something else than that
/// registry.
const UNSUPPORTED: [&str; 6] = [
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];
const REGISTRY_BYTES_MAX: usize = 1 << 30;
/// Clients match Confluent's wording.
const INVALID_LEVEL: &str = "Invalid compatibility level. Valid values are none, backward, forward, full, \
    backward_transitive, forward_transitive, and full_transitive";

fn one_of(value: &Value, words: &[&str]) -> Option<Value> {
    let text = value.as_str()?;
    let word = words.iter().find(|word| text.eq_ignore_ascii_case(word))?;
    Some(json!(word))
}

/// Checks the body of a PUT, and returns its fields as they are stored.
pub(crate) fn parse_setting(kind: Setting, body: &Value) -> Result<Value> {
    if kind == Setting::Mode {
        let mode = one_of(&body["mode"], MODES).ok_or_else(|| {
            Code::InvalidMode.because(format!(
                "The mode {:.50} is not supported: use one of {}.",
                body["mode"].to_string(),
                MODES.join(", ")
            ))
        })?;
        return Ok(json!({ "mode": mode }));
    }
    let mut fields = json!({});
    for (name, value) in body
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, it)| !it.is_null())
    {
        match name.as_str() {
            "compatibility" | LEVEL => {
                let level = one_of(value, LEVELS);
                fields[LEVEL] = level.ok_or_else(|| Code::InvalidLevel.because(INVALID_LEVEL))?;
            }
            "normalize" if value.is_boolean() => fields[name] = value.clone(),
            "compatibilityPolicy" if value == "STRICT" => {}
            _ if value == false || value == "" => {}
            _ => {
                return Err(unsupported(&format!(
                    "the setting {name:.50}={:.50}",
                    value.to_string()
                )));
            }
        }
    }
    if fields == json!({}) {
        return Err(Code::InvalidLevel
            .because("The request changes nothing: give the field compatibility or normalize."));
    }
    Ok(fields)
}

impl<'a> Case<'a> {
    fn own_setting(&self, kind: Setting) -> Option<&'a Value> {
        self.registry.setting(kind, self.call.subject())
    }

    fn field(&self, kind: Setting, name: &str) -> &'a Value {
        let mut layers = self
            .own_setting(kind)
            .into_iter()
            .chain(self.registry.setting(kind, None));
        layers.find_map(|it| it.get(name)).unwrap_or(&Value::Null)
    }

    pub(super) fn config(&self, name: &str) -> &'a Value {
        self.field(Setting::Config, name)
    }

    pub(super) fn level(&self) -> &'a str {
        self.config(LEVEL).as_str().unwrap_or(LEVELS[0])
    }

    pub(super) fn mode(&self) -> &'a str {
        let overriding = self
            .registry
            .setting(Setting::Mode, None)
            .map(|it| &it["mode"])
            .filter(|it| *it == "READONLY_OVERRIDE");
        let stored = overriding
            .unwrap_or_else(|| self.field(Setting::Mode, "mode"))
            .as_str();
        if self.read_only.is_some() {
            "READONLY"
        } else {
            stored.unwrap_or(MODES[0])
        }
    }

    fn check_topic(&self) -> Result<()> {
        self.read_only
            .as_ref()
            .map_or(Ok(()), |reason| Err(Code::NotPermitted.because(reason)))
    }

    pub(super) fn check_writable(&self) -> Result<()> {
        self.check_topic()?;
        match self.mode() {
            "READWRITE" | "IMPORT" => Ok(()),
            mode => {
                let owner = self
                    .call
                    .subject()
                    .map_or_else(|| "The registry".to_owned(), |it| format!("Subject {it}"));
                Err(Code::NotPermitted.because(format!(
                    "{owner} is in read-only mode ({mode}): set the mode READWRITE to change it."
                )))
            }
        }
    }

    pub(super) fn check_room(&self) -> Result<()> {
        if self.registry.size() < REGISTRY_BYTES_MAX {
            return Ok(());
        }
        Err(Code::NotPermitted.because("The registry has reached its limit of 1 GiB: permanently delete the schemas that no record uses."))
    }

    pub(super) fn check_supported(&self) -> Result<()> {
        let found = UNSUPPORTED
            .into_iter()
            .find(|name| !self.config(name).is_null() && self.config(name) != "");
        found.map_or(Ok(()), |name| {
            Err(unsupported(&format!(
                "the setting {name}, which another registry has stored: remove it with DELETE \
                 /config or DELETE /config/SUBJECT"
            )))
        })
    }

    fn effective(&self, kind: Setting) -> Reply {
        let mut value = self
            .own_setting(kind)
            .or_else(|| self.registry.setting(kind, None))
            .cloned()
            .unwrap_or_else(|| json!({}));
        match kind {
            Setting::Config => value[LEVEL] = self.level().into(),
            Setting::Mode => value["mode"] = self.mode().into(),
        }
        Reply::json(&value)
    }

    pub(super) fn get_setting(&self, kind: Setting) -> Result<Reply> {
        match (self.call.subject(), self.own_setting(kind)) {
            (Some(subject), None) if !self.query().flag("defaultToGlobal") => {
                let (code, what) = if kind == Setting::Mode {
                    (Code::NoMode, "mode")
                } else {
                    (Code::NoConfig, "compatibility level")
                };
                Err(code.because(format!("Subject '{subject}' has no {what} of its own.")))
            }
            _ => Ok(self.effective(kind)),
        }
    }

    fn store(&self, kind: Setting, value: Option<Value>, reply: Reply) -> Result<Decision> {
        match kind {
            Setting::Config => self.check_writable()?,
            Setting::Mode => self.check_topic()?,
        }
        let entry = (self.own_setting(kind) != value.as_ref())
            .then(|| Entry::Setting(kind, self.call.subject.clone(), value));
        Ok(Decision {
            entries: entry.into_iter().collect(),
            reply,
        })
    }

    pub(super) fn put_setting(&self, kind: Setting, fields: &Value) -> Result<Decision> {
        self.check_topic()?;
        if self.own_setting(kind).is_none() {
            self.check_room()?;
        }
        let has_schemas = || match self.call.subject() {
            Some(_) => self.versions(false).next().is_some(),
            None => self
                .registry
                .subjects("")
                .flatten()
                .any(|it| !it.is_deleted),
        };
        if fields["mode"] == "IMPORT"
            && self.mode() != "IMPORT"
            && !self.query().flag("force")
            && has_schemas()
        {
            return Err(Code::NotPermitted.because(
                "The mode IMPORT is meant for an empty registry or subject: set force=true to \
                 import beside the existing schemas.",
            ));
        }
        let mut value = self.own_setting(kind).cloned().unwrap_or_else(|| json!({}));
        let mut echo = json!({});
        // Karapace needs a level in every value. A subject's cannot get one, because it would stop
        // following the registry's.
        if kind == Setting::Config && self.call.subject.is_none() {
            value[LEVEL] = self.level().into();
        }
        for (name, field) in fields.as_object().into_iter().flatten() {
            value[name] = field.clone();
            echo[if name == LEVEL { "compatibility" } else { name }] = field.clone();
        }
        self.store(kind, Some(value), Reply::json(&echo))
    }

    pub(super) fn delete_setting(&self, kind: Setting) -> Result<Decision> {
        if self.call.subject.is_some() && self.own_setting(kind).is_none() {
            return Err(self.unknown_subject());
        }
        self.store(kind, None, self.effective(kind))
    }
}
