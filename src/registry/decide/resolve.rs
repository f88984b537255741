//! Collects the texts of a schema and of the versions that it refers to. A reference is only ever
//! looked up in the registry.

use std::sync::Arc;

use ottla_schema::limits::IMPORTS_MAX;

use super::Case;
use crate::content::{Content, Reference};
use crate::entry::in_default_context;
use crate::parsing::{Description, Source};
use crate::reply::{Code, Result, invalid};
use crate::state::Registry;

impl Case<'_> {
    /// The caller must be allowed to see everything that its schema refers to.
    pub(super) fn offered_source(&self, content: &Content) -> Result<Source> {
        source(self.registry, self.sees, content)
    }

    pub(super) fn stored_source(&self, content: &Content) -> Result<Source> {
        source(self.registry, &|_| true, content)
    }

    pub(super) fn describe(&self, source: Source) -> Result<Arc<Description>> {
        self.call.notes.description(&self.registry.cache, source)
    }
}

fn source(registry: &Registry, sees: &dyn Fn(&str) -> bool, content: &Content) -> Result<Source> {
    let mut collector = ImportCollector {
        registry,
        sees,
        names: Vec::new(),
        imports: Vec::new(),
    };
    collector.add(content)?;
    Ok(Source {
        format: content.format,
        text: content.text.clone(),
        imports: collector.imports,
    })
}

struct ImportCollector<'a> {
    registry: &'a Registry,
    sees: &'a dyn Fn(&str) -> bool,
    /// The names that have been met. Their number bounds the recursion, even if another registry
    /// has stored a cycle.
    names: Vec<&'a str>,
    imports: Vec<(String, Arc<str>)>,
}

impl<'a> ImportCollector<'a> {
    fn add(&mut self, content: &'a Content) -> Result<()> {
        for Reference {
            name,
            subject,
            version,
        } in &content.references
        {
            let subject = in_default_context(subject).unwrap_or(subject);
            if !(self.sees)(subject) {
                return Err(Code::Denied.because(format!(
                    "The reference '{name}' needs an ACL that allows Describe on the subject \
                     {subject}."
                )));
            }
            let found = self
                .registry
                .version(subject, *version)
                .map(|it| &it.schema.content)
                .filter(|it| it.format == content.format);
            let found = found.ok_or_else(|| {
                invalid(&format!(
                    "the reference '{name}' needs version {version} of the subject {subject}, but \
                     there is no such {} schema: register it first",
                    content.format
                ))
            })?;
            if self.names.contains(&name.as_str()) {
                continue;
            }
            if self.names.len() == IMPORTS_MAX {
                return Err(invalid(&format!(
                    "it refers to more than {IMPORTS_MAX} schemas, directly or through others"
                )));
            }
            self.names.push(name);
            self.add(found)?;
            self.imports.push((name.clone(), found.text.clone()));
        }
        Ok(())
    }
}
