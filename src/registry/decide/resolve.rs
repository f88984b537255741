//! Parses a schema together with the versions that it refers to. A reference is only ever looked up in the registry.

use ottla_schema::limits::IMPORTS_MAX;
use ottla_schema::{Import, Schema};

use super::Case;
use crate::content::{Content, Reference};
use crate::entry::in_default_context;
use crate::reply::{Code, Refusal, Result};
use crate::state::Registry;

pub(super) fn invalid(reason: &dyn std::fmt::Display) -> Refusal {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}

impl Case<'_> {
    /// Parses a schema of the caller's, who must be allowed to see everything that it refers to.
    pub(super) fn parse_offered(&self, content: &Content) -> Result<Schema> {
        parse(self.registry, self.sees, content)
    }

    pub(super) fn parse_stored(&self, content: &Content) -> Result<Schema> {
        parse(self.registry, &|_| true, content)
    }
}

fn parse(registry: &Registry, sees: &dyn Fn(&str) -> bool, content: &Content) -> Result<Schema> {
    let mut closure = Closure {
        registry,
        sees,
        names: Vec::new(),
        imports: Vec::new(),
    };
    closure.add(content)?;
    Schema::parse(content.format, &content.text, &closure.imports).map_err(|error| invalid(&error))
}

struct Closure<'a> {
    registry: &'a Registry,
    sees: &'a dyn Fn(&str) -> bool,
    /// The names that have been met. Their number bounds the recursion, even if another registry has stored a cycle.
    names: Vec<&'a str>,
    imports: Vec<Import<'a>>,
}

impl<'a> Closure<'a> {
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
            self.imports.push(Import {
                name,
                text: &found.text,
            });
        }
        Ok(())
    }
}
