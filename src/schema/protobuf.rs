//! Protobuf. `protox-parse` reads source text, and `prost-reflect` handles records.
//!
//! Printing and comparing use only the syntax trees and the names of types, so they work for a
//! schema that a compiler would reject.

mod builtin;
mod compatibility;
mod decode;
mod dialect;
mod encode;
mod guard;
mod key;
mod link;
mod literal;
mod load;
mod names;
mod numbering;
mod options;
mod pool;
mod print;
mod raw;
mod source;
mod standard;
mod tree;
mod undefined;
mod walk;

use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message as _;
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor};

pub(crate) use self::encode::Forms;
use self::names::{DeclarationKind, Names};
use self::print::Style;
pub use self::raw::decode_raw_protobuf;
use self::tree::{Field, File, Label};
use crate::{Import, Message, RecordError, SchemaError};

const TIMESTAMP: &str = "google.protobuf.Timestamp";
const DECIMAL: &str = "confluent.type.Decimal";
const WRAPPERS: &str = "google/protobuf/wrappers.proto";
/// The memory that `prost-reflect` takes for a message with at least one field.
const MESSAGE_BYTES: usize = 600;
/// How often the canonical text may change when it is parsed and printed again.
const REPRINTS_MAX: usize = 3;

pub(crate) struct Protobuf {
    /// The schema's own file and all that it imports.
    files: Vec<File>,
    /// The position of the schema's own file.
    own: usize,
    names: Names,
    /// The first reason why clients cannot compile the schema's own file, of those that [`link`]
    /// looks for.
    pub(crate) flaw: Option<SchemaError>,
    pool: OnceLock<Result<DescriptorPool, String>>,
}

impl Protobuf {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut schema = load::load(text, imports)?;
        let style = if source::spells_entries(text) {
            Style::SpelledEntries
        } else {
            Style::Usual
        };
        let mut canonical = print::print(schema.file(), style)?;
        if canonical == text {
            return Ok((schema, canonical));
        }
        // A descriptor can say things that source text cannot, and only the text is stored.
        let reason = "the schema cannot be written as canonical text";
        let flaw = schema.flaw.take();
        for _ in 0..REPRINTS_MAX {
            schema = load::reload(&canonical, imports)
                .map_err(|error| SchemaError::whole(&format!("{reason} ({error})")))?;
            let again = print::print(schema.file(), style)?;
            if again == canonical {
                // The first flaw has its position in the caller's text.
                schema.flaw = flaw.or(schema.flaw);
                return Ok((schema, canonical));
            }
            canonical = again;
        }
        Err(SchemaError::whole(reason))
    }

    pub(crate) fn normalized(&self) -> Result<String, SchemaError> {
        print::print(self.file(), Style::Normalized)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.file().encode_to_vec())
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        let messages = self.indexed().declared_messages();
        messages
            .iter()
            .map(|(name, _)| name[1..].to_owned())
            .collect()
    }

    pub(crate) fn decimal_fields(&self) -> Vec<String> {
        let is_decimal = |field: &Field| field.type_name.strip_prefix('.') == Some(DECIMAL);
        let mut names = Vec::new();
        let mut messages: Vec<_> = self.files.iter().flat_map(|file| &file.messages).collect();
        while let Some(message) = messages.pop() {
            messages.extend(&message.messages);
            for field in &message.fields {
                let entry = self.map_entry(field);
                if is_decimal(field) || entry.is_some_and(|it| it.fields.iter().any(is_decimal)) {
                    names.push(field.name.clone());
                }
            }
        }
        names
    }

    fn file(&self) -> &File {
        &self.files[self.own]
    }

    /// The file that indexes refer to. A file without messages can stand for its public import.
    fn indexed(&self) -> &File {
        let own = self.file();
        let import = own.public_import_names().next();
        let import = import.filter(|_| own.messages.is_empty());
        let found = self.files.iter().find(|file| Some(&file.name) == import);
        found.unwrap_or(own)
    }

    /// The message with this full name, which has a leading dot, and its file.
    fn message(&self, full_name: &str) -> Option<(&File, &tree::Message)> {
        let declared = self.names.get(full_name);
        let declared = declared.filter(|it| DeclarationKind::MESSAGES.contains(&it.kind))?;
        let file = &self.files[declared.file];
        // The path alternates between the number of a list and a position in that list.
        let positions = declared.path.iter().skip(1).step_by(2);
        let mut positions = positions.map(|index| index.unsigned_abs() as usize);
        let outer = &file.messages[positions.next()?];
        Some((file, positions.fold(outer, |it, index| &it.messages[index])))
    }

    /// The entry type, if the field is a map.
    fn map_entry(&self, field: &Field) -> Option<&tree::Message> {
        let kind = self.names.get(&field.type_name)?.kind;
        let (_, entry) = self.message(&field.type_name)?;
        (kind == DeclarationKind::MapEntry && field.label() == Label::Repeated).then_some(entry)
    }

    /// Builds the pool when it is first needed.
    fn pool(&self) -> Result<&DescriptorPool, &String> {
        self.pool.get_or_init(|| pool::build(&self.files)).as_ref()
    }

    /// [`Self::indexed`], in the form that reads and writes records.
    fn indexed_file(&self) -> Result<FileDescriptor, RecordError> {
        let pool = self.pool().map_err(|reason| {
            RecordError::new(format!(
                "the schema does not compile, so ottla cannot read or write its records: {reason}"
            ))
        })?;
        pool.get_file_by_name(&self.indexed().name)
            .ok_or_else(|| RecordError::new("the schema has no file"))
    }

    fn select(&self, message: &Message) -> Result<MessageDescriptor, RecordError> {
        let file = self.indexed_file()?;
        match message {
            Message::First => numbering::candidates(&file, &[])
                .into_iter()
                .next()
                .ok_or_else(|| RecordError::new("the schema has no message")),
            Message::Indexes(indexes) => numbering::candidates(&file, indexes)
                .into_iter()
                .next()
                .ok_or_else(|| {
                    RecordError::new(format!(
                        "the schema has no message with the indexes {indexes:?}"
                    ))
                }),
            Message::Named(name) => [name, &format!("{}.{name}", file.package_name())]
                .into_iter()
                .filter_map(|name| file.parent_pool().get_message_by_name(name))
                .find(|message| message.parent_file() == file && !message.is_map_entry())
                .ok_or_else(|| {
                    let names: Vec<_> = file
                        .messages()
                        .map(|message| message.name().to_owned())
                        .collect();
                    RecordError::new(format!(
                        "the schema has no message {name}; its messages are: {}",
                        names.join(", ")
                    ))
                }),
        }
    }
}
