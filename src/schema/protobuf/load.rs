//! Resolves a file, given as text or as a descriptor, against its imports.

use std::collections::{HashMap, HashSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::prost_types::{FileDescriptorProto, SourceCodeInfo};
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::{builtin, guard, raw, source};
use crate::limits::check_name;
use crate::{Import, SchemaError};

/// The name that Confluent's clients give to the file of a schema.
const FILE_NAME: &str = "default";
/// The library can follow every path through public imports, and there may be exponentially many.
const PUBLIC_PATHS_MAX: usize = 200;

pub(super) fn load(text: &str, imports: &[Import<'_>]) -> Result<FileDescriptor, SchemaError> {
    let mut loader = Loader::default();
    for import in imports {
        if !loader.has(import.name) && !loader.add_well_known(import.name) {
            loader
                .add(import.name, import.text)
                .map_err(|error| error.in_import(import.name))?;
        }
    }
    let mut name = FILE_NAME.to_owned();
    while loader.has(&name) {
        name.push('_');
    }
    loader.add(&name, text)
}

#[derive(Default)]
struct Loader {
    pool: DescriptorPool,
    seen: guard::Seen,
    public_paths: HashMap<String, usize>,
}

impl Loader {
    fn has(&self, name: &str) -> bool {
        self.pool.get_file_by_name(name).is_some()
    }

    fn add_well_known(&mut self, name: &str) -> bool {
        DescriptorPool::global()
            .get_file_by_name(name)
            .is_some_and(|file| {
                file.dependencies()
                    .all(|import| self.add_well_known(import.name()))
                    && self
                        .pool
                        .decode_file_descriptor_proto(&file.encode_to_vec()[..])
                        .is_ok()
            })
    }

    fn import(&mut self, name: &str) -> Result<(), String> {
        if self.has(name) || self.add_well_known(name) {
            return Ok(());
        }
        let text = builtin::source(name)
            .ok_or_else(|| format!("the import {name:?} is not among the schema's references"))?;
        self.add(name, &text)
            .map(drop)
            .map_err(|_| format!("a reference redefines a type of the built-in file {name}"))
    }

    fn add(&mut self, name: &str, text: &str) -> Result<FileDescriptor, SchemaError> {
        check_name(name.len()).map_err(|reason| SchemaError::whole(&reason))?;
        if text.trim().is_empty() {
            return Err(SchemaError::whole("the schema is empty"));
        }
        let (mut file, descriptor) = match descriptor(text) {
            Some((file, bytes)) => (file, Some(bytes)),
            None => (source::parse(text)?, None),
        };
        // The library would search the positions once for each option and each error.
        let positions = file.source_code_info.take().unwrap_or_default();
        let fail = |path: &[i32], reason: &str| locate(&positions, path, reason);
        guard::check(&file, &mut self.seen, descriptor.is_none())
            .map_err(|(path, reason)| fail(&path, &reason))?;
        let mut seen = HashSet::new();
        let mut public_paths = 1;
        for (index, import) in (0..).zip(&file.dependency) {
            if !seen.insert(import) {
                return Err(fail(&[3, index], &format!("{import:?} is imported twice")));
            }
            self.import(import)
                .map_err(|reason| fail(&[3, index], &reason))?;
            if file.public_dependency.contains(&index) {
                public_paths += self.public_paths.get(import).unwrap_or(&1);
            }
            if public_paths > PUBLIC_PATHS_MAX {
                return Err(fail(
                    &[3, index],
                    &format!("the schema exceeds the limit of {PUBLIC_PATHS_MAX} public imports"),
                ));
            }
        }
        self.public_paths.insert(name.to_owned(), public_paths);
        let mut bytes = descriptor.unwrap_or_else(|| file.encode_to_vec());
        // Appended fields replace the name and add to the imports.
        prost::encoding::string::encode(1, &name.to_owned(), &mut bytes);
        let meta = builtin::META.to_owned();
        if !seen.contains(&meta) && uses_meta(&bytes) {
            self.import(&meta).map_err(|reason| fail(&[], &reason))?;
            prost::encoding::string::encode(3, &meta, &mut bytes);
        }
        self.pool
            .decode_file_descriptor_proto(&bytes[..])
            .map_err(|error| fail(error.path().unwrap_or_default(), &error.to_string()))?;
        self.pool
            .get_file_by_name(name)
            .ok_or_else(|| fail(&[], "the file has no name"))
    }
}

/// Kafka Connect writes Confluent's options without importing their file.
fn uses_meta(descriptor: &[u8]) -> bool {
    let text = String::from_utf8_lossy(descriptor);
    // The two bytes mark the name of an uninterpreted option as that of an extension.
    ["file", "message", "field", "enum", "enum_value"]
        .iter()
        .any(|kind| text.contains(&format!("confluent.{kind}_meta\x10\x01")))
}

/// Also returns the bytes, because `FileDescriptorProto` drops custom options.
fn descriptor(text: &str) -> Option<(FileDescriptorProto, Vec<u8>)> {
    const SOURCE_CODE_INFO: u32 = 9;
    let bytes = BASE64_STANDARD
        .decode(text.replace(['\r', '\n'], "").trim())
        .ok()?;
    let (mut rest, mut kept) = (&bytes[..], Vec::new());
    while !rest.is_empty() {
        let before = rest;
        if raw::next_field(&mut rest).ok()?.0 != SOURCE_CODE_INFO {
            kept.extend(&before[..before.len() - rest.len()]);
        }
    }
    Some((FileDescriptorProto::decode(&kept[..]).ok()?, kept))
}

fn locate(positions: &SourceCodeInfo, path: &[i32], reason: &str) -> SchemaError {
    let nearest = positions
        .location
        .iter()
        .filter(|location| path.starts_with(&location.path))
        .max_by_key(|location| location.path.len());
    let part = |index: usize| {
        nearest
            .and_then(|location| usize::try_from(*location.span.get(index)?).ok())
            .unwrap_or(0)
            + 1
    };
    SchemaError::new(part(0), part(1), reason)
}
