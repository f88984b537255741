//! Protobuf. `protox-parse` reads source text, and `prost-reflect` resolves it and handles records.

mod builtin;
mod compatibility;
mod decode;
mod encode;
mod guard;
mod load;
mod numbering;
mod options;
mod print;
mod raw;
mod source;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::print::Style;
pub use self::raw::decode_raw_protobuf;
use crate::{Import, Message, RecordError, SchemaError};

const TIMESTAMP: &str = "google.protobuf.Timestamp";
const DECIMAL: &str = "confluent.type.Decimal";
const WRAPPERS: &str = "google/protobuf/wrappers.proto";
/// The memory that `prost-reflect` takes for a message with at least one field.
const MESSAGE_BYTES: usize = 600;

pub(crate) struct Protobuf {
    file: FileDescriptor,
}

impl Protobuf {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut file = load::load(text, imports)?;
        let style = if source::spells_entries(text) {
            Style::SpelledEntries
        } else {
            Style::Usual
        };
        let canonical = print::print(&file, style)?;
        if canonical != text {
            // A descriptor can say things that source text cannot, and only the text is stored.
            let reason = "the schema cannot be written as canonical text";
            file = load::load(&canonical, imports)
                .map_err(|error| SchemaError::whole(&format!("{reason} ({error})")))?;
            if print::print(&file, style)? != canonical {
                return Err(SchemaError::whole(reason));
            }
        }
        Ok((Self { file }, canonical))
    }

    pub(crate) fn normalized(&self) -> Result<String, SchemaError> {
        print::print(&self.file, Style::Normalized)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.file.encode_to_vec())
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        declared_messages(&self.indexed_file())
            .map(|message| message.full_name().to_owned())
            .collect()
    }

    /// The file that indexes refer to. A file without messages can stand for its public import.
    fn indexed_file(&self) -> FileDescriptor {
        self.file
            .public_dependencies()
            .next()
            .filter(|_| self.file.messages().len() == 0)
            .unwrap_or_else(|| self.file.clone())
    }

    fn select(&self, message: &Message) -> Result<MessageDescriptor, RecordError> {
        let file = self.indexed_file();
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

/// The messages of a file at all levels, without the entry types of maps.
fn declared_messages(file: &FileDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    file.parent_pool()
        .all_messages()
        .filter(|message| message.parent_file() == *file && !message.is_map_entry())
}
