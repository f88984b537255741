//! The texts from which a schema is parsed. They are shared with the state, so a copy is cheap.

use std::sync::Arc;

use ottla_schema::{Format, Import, Schema, SchemaError};

/// A schema's text, with the names and texts of all that it refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) format: Format,
    pub(crate) text: Arc<str>,
    /// Dependencies come first.
    pub(crate) imports: Vec<(String, Arc<str>)>,
}

/// Identifies a source for as long as that source exists, without reading its texts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address(Vec<usize>);

impl Source {
    fn texts(&self) -> impl Iterator<Item = &str> {
        let imported = self.imports.iter().map(|(_, text)| &**text);
        imported.chain([&*self.text])
    }

    pub(super) fn size(&self) -> usize {
        self.texts().map(str::len).sum()
    }

    pub(super) fn address(&self) -> Address {
        Address(self.texts().map(|it| it.as_ptr().addr()).collect())
    }

    pub(super) fn checksum(&self) -> u32 {
        let mut sum = crc32fast::Hasher::new();
        sum.update(&[self.format as u8]);
        for text in self.texts() {
            sum.update(text.as_bytes());
        }
        sum.finalize()
    }

    pub(super) fn parse(&self) -> Result<Schema, SchemaError> {
        let imports = self.imports.iter();
        let imports: Vec<_> = imports.map(|(name, text)| Import { name, text }).collect();
        Schema::parse(self.format, &self.text, &imports)
    }
}
