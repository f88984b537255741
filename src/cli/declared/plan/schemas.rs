//! Plans the subjects of the registry. A registered version never changes, and a deletion is always
//! soft.
//!
//! A version with an id needs the mode IMPORT. Those versions go first, so that the registry cannot
//! give their ids to other schemas. The mode is part of the state, so the next plan restores it
//! after an interruption.

use std::collections::{BTreeMap, BTreeSet};

use ottla_schema::limits::IMPORTS_MAX;
use ottla_schema::{Import, Schema};

use super::{Action, Effect, Planner, Risk, Step, keys};
use crate::declared::state::{IMPORT, Id, REGISTRY, Subject, Version};

/// A subject and the number of a version.
type Key<'a> = (&'a str, i32);
type Versions<'a> = BTreeMap<Key<'a>, &'a Version>;
/// The mode that each subject has after the steps so far.
type Modes<'a> = BTreeMap<&'a str, &'a str>;

fn versions_of(subjects: &BTreeMap<String, Subject>) -> Versions<'_> {
    let mut all = Versions::new();
    for (name, subject) in subjects {
        for (number, version) in &subject.versions {
            all.insert((name.as_str(), *number), version);
        }
    }
    all
}

fn id_of(key: Key<'_>) -> Id {
    Id::Version(key.0.to_owned(), key.1)
}

fn referenced(version: &Version) -> impl Iterator<Item = Key<'_>> {
    version
        .references
        .iter()
        .map(|it| (it.subject.as_str(), it.version))
}

fn last_number<'a>(versions: &Versions<'a>, subject: &'a str) -> Option<i32> {
    versions
        .range((subject, 0)..=(subject, i32::MAX))
        .next_back()
        .map(|(key, _)| key.1)
}

/// Orders versions so that each follows its references and the earlier versions of its subject.
/// `None` if they form a cycle.
fn ordered<'a>(versions: &Versions<'a>) -> Option<Vec<(Key<'a>, &'a Version)>> {
    let mut waiting = versions.clone();
    let mut order = Vec::new();
    while !waiting.is_empty() {
        let before = order.len();
        for (key, version) in waiting.clone() {
            let is_first = waiting.range((key.0, 0)..key).next().is_none();
            if is_first && referenced(version).all(|it| !waiting.contains_key(&it)) {
                waiting.remove(&key);
                order.push((key, version));
            }
        }
        if order.len() == before {
            return None;
        }
    }
    Some(order)
}

fn add_imports<'a>(
    version: &'a Version,
    known: &Versions<'a>,
    seen: &mut BTreeSet<&'a str>,
    imports: &mut Vec<Import<'a>>,
) -> Result<(), String> {
    for it in &version.references {
        if !seen.insert(it.name.as_str()) {
            continue;
        }
        if seen.len() > IMPORTS_MAX {
            return Err(format!("it has more than {IMPORTS_MAX} references"));
        }
        let Some(&inner) = known.get(&(it.subject.as_str(), it.version)) else {
            return Err(format!(
                "it refers to version {} of {}, which does not exist",
                it.version, it.subject
            ));
        };
        add_imports(inner, known, seen, imports)?;
        imports.push(Import {
            name: &it.name,
            text: &inner.text,
        });
    }
    Ok(())
}

fn normalized<'a>(version: &'a Version, known: &Versions<'a>) -> Result<String, String> {
    let mut imports = Vec::new();
    add_imports(version, known, &mut BTreeSet::new(), &mut imports)?;
    let schema =
        Schema::parse(version.format, &version.text, &imports).map_err(|it| it.to_string())?;
    Ok(schema.normalized())
}

/// Whether a file describes a registered version, however its text is laid out.
fn is_same<'a>(
    wanted: &'a Version,
    found: &'a Version,
    known: &Versions<'a>,
) -> Result<bool, String> {
    // A version inherits the metadata and the rules that it does not name.
    let has_same_annotations = (wanted.metadata.is_none() || wanted.metadata == found.metadata)
        && (wanted.rules.is_none() || wanted.rules == found.rules);
    let has_same_references = wanted
        .references
        .iter()
        .all(|it| found.references.contains(it))
        && found
            .references
            .iter()
            .all(|it| wanted.references.contains(it));
    if wanted.format != found.format || !has_same_annotations || !has_same_references {
        return Ok(false);
    }
    // Another registry may have accepted a text that ottla cannot parse.
    let compact = serde_json::from_str::<serde_json::Value>(&wanted.text).map(|it| it.to_string());
    if wanted.text.trim() == found.text.trim() || compact.is_ok_and(|it| it == found.text) {
        return Ok(true);
    }
    Ok(normalized(wanted, known)? == normalized(found, known)?)
}

/// The versions that have to change.
#[derive(Default)]
struct Work<'a> {
    imports: Versions<'a>,
    deletions: Versions<'a>,
    /// The new versions whose ids the registry chooses.
    additions: Versions<'a>,
}

/// The versions that the registry has, and those that it will have.
struct Catalog<'a> {
    stored: Versions<'a>,
    known: Versions<'a>,
    by_id: BTreeMap<i32, &'a Version>,
}

impl<'a> Work<'a> {
    /// Adds the work that a declared version needs, or returns the reason why the registry cannot
    /// accept it.
    fn add(
        &mut self,
        key: Key<'a>,
        wanted: &'a Version,
        catalog: &mut Catalog<'a>,
    ) -> Result<(), String> {
        if let Some(&found) = catalog.stored.get(&key) {
            if let Some(id) = found
                .id
                .filter(|_| wanted.id.is_some() && wanted.id != found.id)
            {
                return Err(format!(
                    "the registry has it under the id {id}, which cannot change: correct the id, or leave it out"
                ));
            }
            if !is_same(wanted, found, &catalog.known)? {
                return Err("it differs from the registered version, which cannot change: add the schema as a new version".to_owned());
            }
            if wanted.is_deleted && !found.is_deleted {
                self.deletions.insert(key, found);
            } else if found.is_deleted && !wanted.is_deleted {
                self.imports.insert(key, found);
            }
            return Ok(());
        }
        normalized(wanted, &catalog.known)?;
        let Some(id) = wanted.id else {
            if wanted.is_deleted {
                return Err("a deleted version is of use only with its id: give the id, or remove the version".to_owned());
            }
            self.additions.insert(key, wanted);
            return Ok(());
        };
        let holder = *catalog.by_id.entry(id).or_insert(wanted);
        if !is_same(wanted, holder, &catalog.known)? {
            return Err(format!(
                "another schema has the id {id}: leave the id out to get a new one"
            ));
        }
        self.imports.insert(key, wanted);
        if wanted.is_deleted {
            self.deletions.insert(key, wanted);
        }
        Ok(())
    }
}

impl<'a> Planner<'a> {
    pub(super) fn schemas(&mut self) {
        let files = self.files;
        let cluster = self.cluster;
        let wanted = versions_of(&files.state.subjects);
        let found = versions_of(&cluster.state.subjects);
        let mut stored = versions_of(&cluster.foreign_subjects);
        stored.extend(found.clone());
        let mut known = wanted.clone();
        known.extend(stored.clone());
        let mut by_id = BTreeMap::new();
        by_id.extend(stored.values().copied().filter_map(|it| Some((it.id?, it))));
        let mut catalog = Catalog {
            stored,
            known,
            by_id,
        };
        let mut work = Work::default();
        for (&key, &version) in &wanted {
            if let Err(reason) = work.add(key, version, &mut catalog) {
                self.refuse(&id_of(key), &reason);
            }
        }
        work.deletions.extend(
            found
                .into_iter()
                .filter(|(key, it)| !it.is_deleted && !wanted.contains_key(key))
                .filter(|(key, _)| files.owned.contains(&id_of(*key)) || files.names(&id_of(*key))),
        );
        self.check_work(&work, &catalog);
        let steps_before = self.plan.steps.len();
        if self.schedule(&work, &catalog).is_none() {
            self.plan
                .obstacles
                .push("the references of the schemas form a cycle: remove one of them".to_owned());
        }
        if let Some(mode) = &cluster.registry_mode
            && self.plan.steps.len() > steps_before
        {
            self.plan.obstacles.push(format!(
                "the schema registry is in the mode {mode}: if no import or mirror needs that mode (`ottla mirror list` shows \
                 the mirrors), run `ottla schema config --mode READWRITE`"
            ));
        }
    }

    fn check_work(&mut self, work: &Work<'a>, catalog: &Catalog<'a>) {
        let mut registered = catalog.stored.clone();
        registered.extend(work.imports.clone());
        for (&key, &version) in &work.additions {
            let next = last_number(&registered, key.0).map_or(1, |it| it.saturating_add(1));
            if key.1 != next {
                self.refuse(
                    &id_of(key),
                    &format!(
                        "a new version without an id must have the next number, which is {next}"
                    ),
                );
            }
            registered.insert(key, version);
        }
        for (&key, &version) in &catalog.known {
            let is_imported = work.imports.contains_key(&key);
            let stays = (is_imported || !version.is_deleted) && !work.deletions.contains_key(&key);
            for target in referenced(version) {
                if stays && work.deletions.contains_key(&target) {
                    self.refuse(
                        &id_of(key),
                        &format!("it refers to {}, which would be deleted", id_of(target)),
                    );
                }
                if is_imported && work.additions.contains_key(&target) {
                    self.refuse(
                        &id_of(key),
                        &format!("it has an id, so {} needs one too", id_of(target)),
                    );
                }
            }
        }
    }

    /// Adds the steps. `None` if the versions have no valid order.
    fn schedule(&mut self, work: &Work<'a>, catalog: &Catalog<'a>) -> Option<()> {
        let files = self.files;
        let cluster = self.cluster;
        let wanted = &files.state.subjects;
        let found = &cluster.state.subjects;
        let mut modes = Modes::new();
        modes.extend(
            found
                .iter()
                .filter_map(|(name, it)| Some((name.as_str(), it.mode.as_deref()?))),
        );
        for (key, version) in ordered(&work.imports)? {
            self.set_mode(&mut modes, key.0, Some(IMPORT));
            self.register(key, version, work, catalog);
        }
        for name in keys(found, wanted) {
            self.set_compatibility(&mut modes, name);
        }
        for (key, _) in ordered(&work.deletions)?.into_iter().rev() {
            self.unlock(&mut modes, key.0);
            let step = Step::new(&id_of(key), Effect::Delete, Action::DeleteVersion);
            let is_declared = wanted
                .get(key.0)
                .is_some_and(|it| it.versions.contains_key(&key.1));
            let ends_import =
                is_declared && (work.imports.contains_key(&key) || self.is_importing(key.0));
            self.add(if ends_import {
                step
            } else {
                step.risking(Risk::Delete)
            });
        }
        for (key, version) in ordered(&work.additions)? {
            self.set_mode(&mut modes, key.0, None);
            self.register(key, version, work, catalog);
        }
        for name in keys(found, wanted) {
            self.set_mode(
                &mut modes,
                name,
                wanted.get(name).and_then(|it| it.mode.as_deref()),
            );
        }
        Some(())
    }

    /// Whether an earlier run was interrupted during an import into this subject.
    fn is_importing(&self, subject: &str) -> bool {
        let has_mode = |subjects: &BTreeMap<String, Subject>| {
            subjects
                .get(subject)
                .is_some_and(|it| it.mode.as_deref() == Some(IMPORT))
        };
        has_mode(&self.cluster.state.subjects) && !has_mode(&self.files.state.subjects)
    }

    fn register(
        &mut self,
        key: Key<'a>,
        version: &'a Version,
        work: &Work<'a>,
        catalog: &Catalog<'a>,
    ) {
        let level = |subjects: &BTreeMap<String, Subject>| {
            let mut layers = [key.0, REGISTRY].into_iter();
            layers.find_map(|name| subjects.get(name)?.compatibility.clone())
        };
        let is_successor =
            last_number(&catalog.stored, key.0) == Some(key.1 - 1) && !version.is_deleted;
        let keeps_rules = level(&self.files.state.subjects) == level(&self.cluster.state.subjects)
            && last_number(&work.deletions, key.0).is_none();
        let has_references = referenced(version).all(|it| catalog.stored.contains_key(&it));
        let is_checkable =
            is_successor && keeps_rules && has_references && !self.is_importing(key.0);
        let extends_subject = last_number(&catalog.stored, key.0).is_some_and(|last| last < key.1);
        if version.id.is_some() && extends_subject && !is_checkable {
            self.warn(&id_of(key), "its compatibility is not checked, because it has an id; leave the id out if the schema is new");
        }
        let action = Action::Register {
            version: Box::new(version.clone()),
            is_checkable,
        };
        self.add(Step::new(&id_of(key), Effect::Create, action).editing("id", None, version.id));
    }

    fn set_compatibility(&mut self, modes: &mut Modes<'a>, name: &'a str) {
        let none = Subject::default();
        let found = self.cluster.state.subjects.get(name).unwrap_or(&none);
        let wanted = self.files.state.subjects.get(name).unwrap_or(&none);
        let action = Action::SetCompatibility {
            level: wanted.compatibility.clone(),
            normalize: wanted.normalize,
        };
        let step = Step::new(&Id::Subject(name.to_owned()), Effect::Change, action)
            .editing(
                "compatibility",
                found.compatibility.as_deref(),
                wanted.compatibility.as_deref(),
            )
            .editing("normalize", found.normalize, wanted.normalize);
        if !step.edits.is_empty() {
            self.unlock(modes, name);
            self.add(step);
        }
    }

    fn unlock(&mut self, modes: &mut Modes<'a>, subject: &'a str) {
        if modes
            .get(subject)
            .is_some_and(|mode| mode.starts_with("READONLY"))
        {
            self.set_mode(modes, subject, None);
        }
    }

    fn set_mode(&mut self, modes: &mut Modes<'a>, subject: &'a str, mode: Option<&'a str>) {
        let before = match mode {
            Some(mode) => modes.insert(subject, mode),
            None => modes.remove(subject),
        };
        let step = Step::new(
            &Id::Subject(subject.to_owned()),
            Effect::Change,
            Action::SetMode(mode.map(str::to_owned)),
        );
        self.add_if_edited(step.editing("mode", before, mode));
    }
}
