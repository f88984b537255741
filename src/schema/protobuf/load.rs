//! Reads a schema and its imports, each given as text or as a descriptor, into syntax trees.

use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::SourceCodeInfo;

use super::link::{Linked, Linker};
use super::tree::File;
use super::walk::Fault;
use super::{Protobuf, builtin, dialect, guard, options, source};
use crate::limits::{Declarations, check_name};
use crate::{Import, SchemaError};

/// The name that Confluent's clients give to the file of a schema.
const FILE_NAME: &str = "default";

/// Loads the text that a caller has offered.
pub(super) fn load(text: &str, imports: &[Import<'_>]) -> Result<Protobuf, SchemaError> {
    let has_reference = imports.iter().any(|it| it.name == builtin::LOCALIZED_TEXT);
    // Python's serializer sends a descriptor, and by default no reference to any file in
    // `google/type`.
    let must_suit_java = !has_reference && descriptor(text).is_none();
    read(text, imports, must_suit_java)
}

/// Loads the canonical text of a schema that [`load`] has judged.
pub(super) fn reload(text: &str, imports: &[Import<'_>]) -> Result<Protobuf, SchemaError> {
    read(text, imports, false)
}

fn read(text: &str, imports: &[Import<'_>], must_suit_java: bool) -> Result<Protobuf, SchemaError> {
    let mut loader = Loader::default();
    for import in imports {
        if !loader.linker.has(import.name) && !loader.add_well_known(import.name) {
            loader
                .add(import.name, import.text)
                .map_err(|error| error.in_import(import.name))?;
        }
    }
    let mut name = FILE_NAME.to_owned();
    while loader.linker.has(&name) {
        name.push('_');
    }
    let (Linked { index, flaw }, positions) = loader.add(&name, text)?;
    let (files, names) = loader.linker.finish();
    let mut file = files[index].clone();
    let flaw = flaw.or_else(|| unknown_to_java(&file).filter(|_| must_suit_java));
    let mut schema = Protobuf {
        files,
        own: index,
        names,
        flaw: flaw.map(|fault| locate(&positions, &fault)),
        pool: OnceLock::new(),
    };
    options::interpret(&mut file, &schema).map_err(|fault| locate(&positions, &fault))?;
    schema.files[index] = file;
    Ok(schema)
}

fn unknown_to_java(file: &File) -> Option<Fault> {
    let name = builtin::LOCALIZED_TEXT;
    let (position, _) = (0..).zip(&file.imports).find(|(_, it)| *it == name)?;
    Some(Fault {
        path: vec![3, position],
        reason: format!(
            "Confluent's Java client does not have {name}; register that file, and add it to the schema's references"
        ),
    })
}

#[derive(Default)]
struct Loader {
    linker: Linker,
    declarations: Declarations,
}

impl Loader {
    fn add_well_known(&mut self, name: &str) -> bool {
        let found = DescriptorPool::global().get_file_by_name(name);
        let Some(Ok(file)) = found.map(|file| File::decode(&file.encode_to_vec()[..])) else {
            return false;
        };
        for import in &file.imports {
            self.add_built_in(import);
        }
        self.linker.add(file).is_ok()
    }

    /// Does nothing for any other name. The linker reports an import that is missing.
    fn add_built_in(&mut self, name: &str) {
        if !self.linker.has(name)
            && !self.add_well_known(name)
            && let Some(text) = builtin::source(name)
        {
            _ = self.add(name, &text);
        }
    }

    /// Also returns the positions of the file's declarations.
    fn add(&mut self, name: &str, text: &str) -> Result<(Linked, SourceCodeInfo), SchemaError> {
        check_name(name.len()).map_err(|reason| SchemaError::whole(&reason))?;
        if text.trim().is_empty() {
            return Err(SchemaError::whole("the schema is empty"));
        }
        let descriptor = descriptor(text);
        let from_text = descriptor.is_none();
        let (mut file, positions) = match descriptor {
            Some(file) => (file, SourceCodeInfo::default()),
            None => parse(text)?,
        };
        name.clone_into(&mut file.name);
        let fail = |fault: Fault| locate(&positions, &fault);
        guard::check(&mut file, &mut self.declarations, from_text).map_err(fail)?;
        for import in &file.imports {
            self.add_built_in(import);
        }
        for type_name in self.linker.unknown_types(&mut file) {
            if let Some(import) = builtin::file_of(&type_name) {
                self.add_built_in(&import);
            }
        }
        let linked = self.linker.add(file).map_err(fail)?;
        Ok((linked, positions))
    }
}

fn descriptor(text: &str) -> Option<File> {
    let bytes = BASE64_STANDARD
        .decode(text.replace(['\r', '\n'], "").trim())
        .ok()?;
    File::decode(&bytes[..]).ok()
}

fn parse(text: &str) -> Result<(File, SourceCodeInfo), SchemaError> {
    let mut parsed = source::parse(text)?;
    let positions = parsed.source_code_info.take().unwrap_or_default();
    let bytes = parsed.encode_to_vec();
    let mut file =
        File::decode(&bytes[..]).map_err(|error| SchemaError::whole(&error.to_string()))?;
    dialect::unmask_names(&mut file);
    if uses_meta(&bytes) && !file.imports.iter().any(|it| it == builtin::META) {
        file.imports.push(builtin::META.to_owned());
    }
    Ok((file, positions))
}

/// Kafka Connect writes Confluent's options without importing their file.
fn uses_meta(descriptor: &[u8]) -> bool {
    let text = String::from_utf8_lossy(descriptor);
    // The two bytes mark the name of an uninterpreted option as that of an extension.
    ["file", "message", "field", "enum", "enum_value"]
        .iter()
        .any(|kind| text.contains(&format!("confluent.{kind}_meta\x10\x01")))
}

fn locate(positions: &SourceCodeInfo, fault: &Fault) -> SchemaError {
    let nearest = positions
        .location
        .iter()
        .filter(|location| fault.path.starts_with(&location.path))
        .max_by_key(|location| location.path.len());
    let part = |index: usize| {
        nearest
            .and_then(|location| usize::try_from(*location.span.get(index)?).ok())
            .unwrap_or(0)
            + 1
    };
    SchemaError::new(part(0), part(1), &fault.reason)
}
