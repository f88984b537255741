//! Turns the text of the files into the resources that they declare. Every error names a file and a
//! line. Pure.

mod acls;
mod groups;
mod subjects;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum as _;
use ottla_cli_base::configs::warning_on_retention;
use ottla_config::TopicConfig;
use ottla_encoding::registry::Stored;
use ottla_metadata::credential::ScramHash;
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use ottla_schema::Format;

use super::document::{self, Node, is_same_key};
use super::owned::{self, Section};
use super::settings;
use super::state::{Declared, Id, Password, REGISTRY, Settings, Topic};

pub(super) use self::acls::RESOURCES;

const HEADINGS: [&str; 11] = [
    "cluster-id",
    "owns",
    "settings",
    "topic",
    "queue",
    "group",
    "user",
    "acl",
    "quota",
    "registry",
    "subject",
];
const QUOTA_PARTS: [&str; 6] = [
    "user",
    "client-id",
    "ip",
    "default-user",
    "default-client-id",
    "default-ip",
];

pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

/// Reads a schema's file, in the given format or in that of its extension.
pub(super) type ReadSchema = fn(&Path, Option<Format>) -> Result<Stored>;

/// Adds one file's resources to those of the files before it.
struct Parser<'a> {
    declared: &'a mut Declared,
    path: &'a Path,
    read_schema: ReadSchema,
}

pub(super) fn parse(files: &[File], read_schema: ReadSchema) -> Result<Declared> {
    let mut declared = Declared::default();
    let mut roots = Vec::new();
    for file in files {
        let root = document::parse(&file.path.display().to_string(), &file.text)?;
        if root.entries()?.is_empty() {
            return Err(root.error("the file is empty or has only comments: check the command that wrote it, or remove it"));
        }
        if let Some(owns) = root.fields(&HEADINGS)?.get("owns") {
            add_owned(&mut declared, owns)?;
        }
        roots.push(root);
    }
    for (file, root) in files.iter().zip(&roots) {
        let mut parser = Parser {
            declared: &mut declared,
            path: &file.path,
            read_schema,
        };
        for (heading, node) in root.fields(&HEADINGS)? {
            parser.section(heading, node)?;
        }
    }
    groups::complete_dead_letter_topics(&mut declared);
    ensure!(
        !declared.places.is_empty(),
        "the files declare no resource: check the path"
    );
    Ok(declared)
}

fn add_owned(declared: &mut Declared, owns: &Node) -> Result<()> {
    let known = Section::ALL.map(Section::name).join(", ");
    let entries = owns.entries().map_err(|_| {
        owns.invalid("expected the heading [owns], and lines such as topics = [\"shop.*\"]")
    })?;
    for entry in entries {
        let section = Section::from_str(&entry.key, true)
            .map_err(|_| entry.invalid(format!("expected one of {known}")))?;
        for item in entry.items() {
            let pattern = item.text()?;
            if pattern.is_empty() || pattern.trim_end_matches('*').contains('*') {
                return Err(item.invalid("expected a name, a prefix followed by *, or * alone"));
            }
            declared.owned.add(section, pattern.to_owned());
        }
    }
    Ok(())
}

impl Parser<'_> {
    fn section(&mut self, heading: &str, node: &Node) -> Result<()> {
        match heading {
            "owns" => Ok(()),
            "cluster-id" => {
                let ids = self
                    .declared
                    .cluster_ids
                    .entry(node.place.clone())
                    .or_default();
                for item in node.items() {
                    ids.push(item.text()?.to_owned());
                }
                Ok(())
            }
            "settings" => self.cluster_settings(node),
            "registry" => self.subject(REGISTRY, node),
            "acl" | "quota" => node
                .items()
                .iter()
                .try_for_each(|it| self.resource(heading, it.clone())),
            _ => node
                .entries()?
                .iter()
                .try_for_each(|it| self.resource(heading, it.clone())),
        }
    }

    fn resource(&mut self, heading: &str, mut node: Node) -> Result<()> {
        let is_absent = node.take_absent()?;
        let name = node.key.to_string();
        match heading {
            _ if name.is_empty() => Err(node.error(format!("a {heading} needs a name"))),
            "acl" => self.acl(&node, is_absent),
            "quota" => self.quota(&node, is_absent),
            "topic" if owned::is_internal(&name) => {
                Err(node.invalid("the cluster manages this topic itself, so leave it out"))
            }
            "topic" if is_absent => self.declare(&Id::Topic(name), &node),
            "topic" => self.topic(&node),
            "user" if is_absent => self.declare(&Id::User(name), &node),
            "user" => self.user(&node),
            "subject" if is_absent => self.declare(&Id::Subject(name), &node),
            "subject" => self.subject(&name, &node),
            _ if is_absent => self.declare(&Id::Group(name), &node),
            _ => self.group(&node),
        }
    }

    /// Records where a resource is declared, and refuses a second declaration.
    fn declare(&mut self, id: &Id, node: &Node) -> Result<()> {
        if let Some((section, name)) = owned::claim(id) {
            self.check_owned(section, &name, node)?;
        }
        let earlier = self.declared.places.insert(id.clone(), node.place.clone());
        match earlier {
            Some(place) => {
                Err(node.error(format!("{id} is already declared at {place}: remove one")))
            }
            None => Ok(()),
        }
    }

    /// If the files own some resources of a kind, they may not declare others of that kind, which
    /// could belong to another team.
    fn check_owned(&self, section: Section, name: &str, node: &Node) -> Result<()> {
        let owned = &self.declared.owned;
        if !owned.has(section) || owned.covers(section, name) {
            return Ok(());
        }
        if section == Section::Acls {
            return Err(node.error(format!(
                "the files do not own {name}: add owned = false to this block, which leaves its other ACLs alone. If another \
                 team's files own it, they must declare this ACL too, or be applied with --keep-undeclared"
            )));
        }
        Err(node.error(format!(
            "the files do not own this, because an [owns] in one of them lists {0} without {name}: check the name, apply each team's \
             files separately, or remove {0} from [owns], so that the files manage exactly the {0} that they declare",
            section.name()
        )))
    }

    /// A path relative to the file that names it.
    fn beside(&self, node: &Node) -> Result<PathBuf> {
        Ok(self.path.with_file_name(node.text()?))
    }

    fn setting(&mut self, id: &Id, key: &str, node: &Node) -> Result<String> {
        if settings::is_throttle(key) {
            return Err(node.error(format!(
                "moves set and remove {key}: leave it out, and use `ottla reassign`"
            )));
        }
        match settings::definition(id, key) {
            Some(definition) if definition.is_sensitive() => {
                return Err(node.error(format!(
                    "{key} is a secret: leave it out, and use `ottla broker config set`"
                )));
            }
            Some(_) => {}
            None => {
                // The validation error for a topic setting suggests a similar key.
                let message = match TopicConfig::normalise(&Settings::from([(
                    key.to_owned(),
                    String::new(),
                )])) {
                    Err(refusal) if matches!(id, Id::Topic(_)) => refusal.to_string(),
                    _ => format!("ottla does not know the setting {key}"),
                };
                self.declared.warnings.push(node.error(message).to_string());
            }
        }
        let items = node
            .items()
            .iter()
            .map(Node::text)
            .collect::<Result<Vec<_>>>()?;
        let text = items.join(",");
        if let Some(warning) = warning_on_retention(key, &text) {
            self.declared.warnings.push(node.error(warning).to_string());
        }
        settings::canonical(id, key, &text).map_err(|error| node.error(error))
    }

    fn cluster_settings(&mut self, table: &Node) -> Result<()> {
        let values = table.dotted()?;
        if !values.is_empty() {
            self.declare(&Id::Settings, table)?;
        }
        for (key, node) in values {
            self.check_owned(Section::Settings, &key, node)?;
            let value = self.setting(&Id::Settings, &key, node)?;
            self.declared.state.settings.insert(key, value);
        }
        Ok(())
    }

    fn topic(&mut self, table: &Node) -> Result<()> {
        let id = Id::Topic(table.key.to_string());
        let mut topic = Topic::default();
        for (key, node) in table.dotted()? {
            if is_same_key(&key, "partitions") {
                topic.partitions = Some(node.positive()?);
            } else if is_same_key(&key, "replication-factor") {
                topic.replication_factor = Some(node.positive()?);
            } else if key.contains('.') || settings::definition(&id, &key).is_some() {
                let value = self.setting(&id, &key, node)?;
                topic.settings.insert(key, value);
            } else {
                return Err(node.error(format!(
                    "unknown key {key}: expected partitions, replication-factor or a setting"
                )));
            }
        }
        self.declared
            .state
            .topics
            .insert(table.key.to_string(), topic);
        self.declare(&id, table)
    }

    fn user(&mut self, table: &Node) -> Result<()> {
        let fields = table.fields(&["password-env", "password-file", "mechanisms"])?;
        let password = match (fields.get("password-env"), fields.get("password-file")) {
            (Some(_), Some(second)) => {
                return Err(second.error("give either password-env or password-file"));
            }
            (Some(name), None) => Some(Password::Variable(name.text()?.to_owned())),
            (None, Some(path)) => Some(Password::File(self.beside(path)?)),
            (None, None) => None,
        };
        if let Some(password) = password {
            self.declared
                .passwords
                .insert(table.key.to_string(), password);
        }
        let hashes = match fields.get("mechanisms") {
            Some(list) => mechanisms(list)?,
            None => BTreeSet::from(ScramHash::ALL),
        };
        self.declared
            .state
            .users
            .insert(table.key.to_string(), hashes);
        self.declare(&Id::User(table.key.to_string()), table)
    }

    fn quota(&mut self, table: &Node, is_absent: bool) -> Result<()> {
        let mut known = QUOTA_PARTS.to_vec();
        known.extend(QuotaKey::ALL.map(QuotaKey::name));
        let mut fields = table.fields(&known)?;
        let mut entity = QuotaEntity::default();
        for key in QUOTA_PARTS {
            let Some(node) = fields.remove(key) else {
                continue;
            };
            let kind = key.trim_start_matches("default-");
            let name = if kind == key {
                EntityName::Named(node.text()?.to_owned())
            } else if node.flag()? {
                EntityName::Default
            } else {
                continue;
            };
            if name.to_wire() == Some("*") {
                let warning = node.error(format!(
                    "quotas have no wildcard, so you may mean default-{kind} = true"
                ));
                self.declared.warnings.push(warning.to_string());
            }
            if entity
                .part_mut(kind)
                .and_then(|part| part.replace(name))
                .is_some()
            {
                return Err(node.error(format!("give either {kind} or {key}")));
            }
        }
        if entity.parts().next().is_none() || (fields.is_empty() && !is_absent) {
            return Err(table.error(format!(
                "a quota needs a limit, and one of {}",
                QUOTA_PARTS.join(", ")
            )));
        }
        let id = Id::Quota(entity.clone());
        let mut limits = Settings::new();
        for (key, node) in fields {
            let text = settings::canonical(&id, key, node.text()?.trim_end_matches("/s")).ok();
            let limit = text
                .and_then(|it| it.parse::<f64>().ok())
                .and_then(QuotaValue::new);
            let limit = limit.ok_or_else(|| {
                node.invalid("expected a number above 0, or for bytes a size such as \"5MiB\"")
            })?;
            limits.insert(key.to_owned(), limit.get().to_string());
        }
        if !is_absent {
            self.declared.state.quotas.insert(entity, limits);
        }
        self.declare(&id, table)
    }
}

fn mechanisms(list: &Node) -> Result<BTreeSet<ScramHash>> {
    const EXPECTED: &str = "expected SCRAM-SHA-256, SCRAM-SHA-512 or both";
    let mut hashes = BTreeSet::new();
    for item in list.items() {
        let name = item.text()?;
        let hash = ScramHash::ALL
            .into_iter()
            .find(|it| is_same_key(it.mechanism(), name));
        hashes.insert(hash.ok_or_else(|| item.invalid(EXPECTED))?);
    }
    if hashes.is_empty() {
        return Err(list.invalid(EXPECTED));
    }
    Ok(hashes)
}
