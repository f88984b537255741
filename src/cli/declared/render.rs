//! Writes resources as the TOML that a person would write. `parse` reads it back as the same
//! resources. Pure.

use std::collections::BTreeMap;

use ottla_encoding::registry::{Stored, escaped};
use ottla_metadata::acl::{Acl, Operation, PatternType, ResourceType, WILDCARD};
use ottla_metadata::credential::ScramHash;
use ottla_schema::Format;
use toml::Value;

use super::owned::{self, Section};
use super::parse::RESOURCES;
use super::settings;
use super::state::{Id, REGISTRY, Settings, State, Subject, Version};
use crate::acl::words;

/// One document with these sections, whose schemas are inline.
pub(super) fn document(state: &State, sections: &[Section]) -> String {
    Writer::default().write(state, sections)
}

/// A file for each section and for each schema, by relative path. Each file can be applied alone.
pub(super) fn directory(state: &State, sections: &[Section]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for section in sections {
        let mut writer = Writer {
            lines: Vec::new(),
            schema_files: Some(&mut files),
        };
        let text = writer.write(state, &[*section]);
        files.insert(format!("{}.toml", section.name()), text);
    }
    files
}

#[derive(Default)]
struct Writer<'a> {
    lines: Vec<String>,
    schema_files: Option<&'a mut BTreeMap<String, String>>,
}

/// A string on one line. JSON's escapes are valid in TOML, which also forbids a raw DEL.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text)
        .to_string()
        .replace('\x7f', "\\u007f")
}

impl Writer<'_> {
    fn write(&mut self, state: &State, sections: &[Section]) -> String {
        self.lines.push(
            "# `ottla apply` leaves undeclared resources alone, unless they match [owns]."
                .to_owned(),
        );
        self.lines.push("[owns]".to_owned());
        for section in sections {
            match section {
                Section::Settings => {
                    self.heading("settings");
                    self.settings(&Id::Settings, &state.settings);
                }
                Section::Topics => self.topics(state),
                Section::Groups => self.groups(state),
                Section::Users => self.users(state),
                Section::Acls => self.acls(state),
                Section::Quotas => self.quotas(state),
                Section::Subjects => {
                    for (name, subject) in &state.subjects {
                        self.subject(name, subject);
                    }
                }
            }
        }
        self.lines.join("\n") + "\n"
    }

    fn heading(&mut self, heading: &str) {
        self.lines.push(format!("\n[{heading}]"));
    }

    fn value(&mut self, key: &str, value: impl Into<Value>) {
        let value: Value = value.into();
        self.lines.push(format!("{key} = {value}"));
    }

    fn optional(&mut self, key: &str, value: Option<impl Into<Value>>) {
        if let Some(value) = value {
            self.value(key, value);
        }
    }

    fn settings(&mut self, id: &Id, values: &Settings) {
        for (key, value) in values {
            let text = settings::readable(id, key, value);
            let is_integer = text.parse::<i64>().is_ok_and(|it| it.to_string() == text);
            let is_fraction =
                text.contains('.') && text.parse::<f64>().is_ok_and(|it| it.to_string() == text);
            let is_bare = is_integer || is_fraction || text.parse::<bool>().is_ok();
            let text = if is_bare { text } else { quoted(&text) };
            let key = if matches!(id, Id::Quota(_)) {
                key.clone()
            } else {
                quoted(key)
            };
            self.lines.push(format!("{key} = {text}"));
        }
    }

    fn topics(&mut self, state: &State) {
        for (name, topic) in &state.topics {
            self.heading(&format!("topic.{}", quoted(name)));
            self.optional("partitions", topic.partitions);
            self.optional(
                "replication-factor",
                topic.replication_factor.map(i32::from),
            );
            self.settings(&Id::Topic(name.clone()), &topic.settings);
        }
    }

    fn groups(&mut self, state: &State) {
        for (name, values) in &state.groups {
            let noun = if settings::is_queue(values) {
                "queue"
            } else {
                "group"
            };
            self.heading(&format!("{noun}.{}", quoted(name)));
            if let Some(topics) = state.queue_topics.get(name) {
                self.value("topics", topics.iter().cloned().collect::<Vec<_>>());
            }
            self.settings(&Id::Group(name.clone()), values);
        }
    }

    fn users(&mut self, state: &State) {
        let plain = |name: &str| {
            name.replace(|it: char| !it.is_ascii_alphanumeric(), "_")
                .to_ascii_uppercase()
        };
        let mut uses = BTreeMap::<String, usize>::new();
        for name in state.users.keys() {
            *uses.entry(plain(name)).or_default() += 1;
        }
        for (name, hashes) in &state.users {
            let mut variable = format!("PASSWORD_{}", plain(name));
            // The users `a-b` and `a.b` must not get the same password.
            if uses[&plain(name)] > 1 {
                variable.push('_');
                variable.extend(name.bytes().map(|byte| format!("{byte:02X}")));
            }
            self.heading(&format!("user.{}", quoted(name)));
            self.value("password-env", variable);
            if hashes.len() < ScramHash::ALL.len() {
                self.value(
                    "mechanisms",
                    hashes.iter().map(|it| it.mechanism()).collect::<Vec<_>>(),
                );
            }
        }
    }

    /// ACLs that differ only in their operation share a block, and each user's blocks are adjacent.
    fn acls(&mut self, state: &State) {
        let mut blocks = BTreeMap::<(&str, Acl), Vec<&str>>::new();
        for acl in &state.acls {
            let common = Acl {
                operation: Operation::All,
                ..acl.clone()
            };
            blocks
                .entry((acl.principal.as_str(), common))
                .or_default()
                .push(acl.operation.name());
        }
        for ((principal, acl), operations) in blocks {
            let is_enough = |name: &&str| !name.contains(':') && words::principal(name).is_ok();
            let user = principal.strip_prefix("User:").filter(is_enough);
            self.heading("[acl]");
            self.value(
                &acl.permission.name().to_ascii_lowercase(),
                user.unwrap_or(principal),
            );
            self.value("operations", operations);
            if acl.resource_type == ResourceType::Cluster {
                self.value("cluster", true);
            } else if owned::subject_of(&acl).is_some() {
                self.value("subject", owned::resource_pattern(&acl));
            } else if let Some((key, _)) = RESOURCES
                .into_iter()
                .find(|(_, kind)| *kind == acl.resource_type)
            {
                self.value(key, owned::resource_pattern(&acl));
            }
            if acl.pattern_type == PatternType::Literal
                && acl.name != WILDCARD
                && acl.name.ends_with('*')
            {
                self.value("literal", true);
            }
            if acl.host != WILDCARD {
                self.value("host", acl.host);
            }
        }
    }

    fn quotas(&mut self, state: &State) {
        for (entity, limits) in &state.quotas {
            self.heading("[quota]");
            for (kind, name) in entity.parts() {
                match name.to_wire() {
                    Some(name) => self.value(kind, name),
                    None => self.value(&format!("default-{kind}"), true),
                }
            }
            self.settings(&Id::Quota(entity.clone()), limits);
        }
    }

    fn subject(&mut self, name: &str, subject: &Subject) {
        let heading = match name {
            REGISTRY => "registry".to_owned(),
            _ => format!("subject.{}", quoted(name)),
        };
        if subject.compatibility.is_some() || subject.mode.is_some() {
            self.heading(&heading);
            self.optional("compatibility", subject.compatibility.as_deref());
            self.optional("normalize", subject.normalize);
            self.optional("mode", subject.mode.as_deref());
        }
        for (number, version) in &subject.versions {
            self.heading(&format!("{heading}.version.{number}"));
            self.optional("id", version.id);
            self.schema(&format!("{:.150}-v{number}", escaped(name)), version);
            if !version.references.is_empty() {
                self.lines.push("references = [".to_owned());
                for it in &version.references {
                    let names = format!(
                        "name = {}, subject = {}",
                        quoted(&it.name),
                        quoted(&it.subject)
                    );
                    self.lines
                        .push(format!("    {{ {names}, version = {} }},", it.version));
                }
                self.lines.push("]".to_owned());
            }
            self.optional(
                "metadata",
                version.metadata.as_ref().map(ToString::to_string),
            );
            self.optional("rule-set", version.rules.as_ref().map(ToString::to_string));
            if version.is_deleted {
                self.value("deleted", true);
            }
        }
    }

    fn schema(&mut self, stem: &str, version: &Version) {
        let stored = Stored {
            schema: version.text.clone(),
            ..Stored::default()
        };
        let text = stored.indented() + "\n";
        let Some(files) = &mut self.schema_files else {
            self.value("format", version.format.to_string().to_ascii_lowercase());
            self.value("schema", text);
            return;
        };
        let extension = match version.format {
            Format::Avro => "avsc",
            Format::Protobuf => "proto",
            Format::Json => "json",
        };
        // Some file systems ignore the case of names.
        let mut path = format!("schemas/{}.{extension}", stem.to_ascii_lowercase());
        while files.contains_key(&path) {
            path.insert(path.len() - extension.len() - 1, '_');
        }
        files.insert(path.clone(), text);
        self.value("file", path);
    }
}
