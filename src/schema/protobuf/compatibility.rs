//! Compares messages by name and their fields by number.

use std::collections::HashSet;

use super::Protobuf;
use super::tree::{Field, File, Label, Message, Type};
use crate::comparison::Comparison;

/// A message of the reader or of the writer.
#[derive(Clone, Copy)]
struct Side<'a> {
    schema: &'a Protobuf,
    file: &'a File,
    full_name: &'a str,
    message: &'a Message,
}

/// The messages of the reader and the writer that remain to be compared.
type Pending<'a> = Vec<(Side<'a>, Side<'a>)>;

impl Protobuf {
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        let read_file = self.indexed();
        let written_file = writer.indexed();
        let messages = written_file.declared_messages();
        Comparison::run(|check| {
            if read_file.package != written_file.package {
                return check.add_reason(&format!(
                    "the reader's package is {:?}, but the writer's is {:?}",
                    read_file.package, written_file.package
                ));
            }
            let mut pending = Pending::new();
            for (full_name, message) in &messages {
                let written = Side {
                    schema: writer,
                    file: written_file,
                    full_name,
                    message,
                };
                match Side::new(self, full_name) {
                    Some(read) if read.file.name == read_file.name => pending.push((read, written)),
                    _ => check.at(written.local_name(), |check| {
                        check.add_reason("the reader does not have this message");
                    }),
                }
            }
            pending.reverse();
            let mut seen = HashSet::new();
            while let Some((read, written)) = pending.pop() {
                let pair = format!("{} {}", &read.full_name[1..], &written.full_name[1..]);
                if check.spend_on(&pair) && seen.insert(pair) {
                    check.at(written.local_name(), |check| {
                        let read = Fields::of(read);
                        let written = Fields::of(written);
                        fields(check, &read, &written, &mut pending);
                        oneofs(check, &read, &written);
                    });
                }
            }
        })
    }
}

impl<'a> Side<'a> {
    fn new(schema: &'a Protobuf, full_name: &'a str) -> Option<Self> {
        let (file, message) = schema.message(full_name)?;
        Some(Self {
            schema,
            file,
            full_name,
            message,
        })
    }

    fn local_name(&self) -> &'a str {
        self.full_name[1 + self.file.package.len()..].trim_start_matches('.')
    }

    fn label(&self, field: &Field) -> &'static str {
        field.label_text(self.file.is_proto2())
    }

    fn describe(&self, field: &Field) -> String {
        if let Some(entry) = self.schema.map_entry(field) {
            return entry.map_type();
        }
        let group = if field.kind() == Type::Group {
            " group"
        } else {
            ""
        };
        let text = format!("{}{group} {}", self.label(field), field.type_text());
        text.trim_start().to_owned()
    }
}

/// The fields of a message.
struct Fields<'a> {
    side: Side<'a>,
    by_number: Vec<&'a Field>,
}

impl<'a> Fields<'a> {
    fn of(side: Side<'a>) -> Self {
        let mut by_number: Vec<_> = side.message.fields.iter().collect();
        by_number.sort_unstable_by_key(|field| field.number);
        Self { side, by_number }
    }

    fn get(&self, number: i32) -> Option<&'a Field> {
        let found = self.by_number.binary_search_by_key(&number, |it| it.number);
        found.ok().map(|index| self.by_number[index])
    }

    /// The name and the fields of each declared oneof.
    fn oneofs(&self) -> Vec<(&'a str, Vec<&'a Field>)> {
        let Message { oneofs, fields, .. } = self.side.message;
        let mut all: Vec<_> = oneofs.iter().map(|it| (&*it.name, Vec::new())).collect();
        for field in fields {
            if let Some(index) = field.declared_oneof() {
                all[index].1.push(field);
            }
        }
        all
    }
}

fn fields<'a>(
    check: &mut Comparison,
    reader: &Fields<'a>,
    writer: &Fields<'a>,
    pending: &mut Pending<'a>,
) {
    for (one, other, side) in [(reader, writer, "writer"), (writer, reader, "reader")] {
        for field in &one.by_number {
            check.at(&field.name, |check| {
                if field.label() == Label::Required && other.get(field.number).is_none() {
                    check.add_reason(&format!(
                        "the {side} does not have the required field {}",
                        field.number
                    ));
                }
            });
        }
    }
    for &read in &reader.by_number {
        if let Some(written) = writer.get(read.number)
            && !field_matches(reader.side, read, writer.side, written, pending)
        {
            let reason = format!(
                "field {} is {} for the reader, but {} for the writer",
                read.number,
                reader.side.describe(read),
                writer.side.describe(written)
            );
            check.at(&read.name, |check| check.add_reason(&reason));
        }
    }
}

fn field_matches<'a>(
    reader: Side<'a>,
    read: &'a Field,
    writer: Side<'a>,
    written: &'a Field,
    pending: &mut Pending<'a>,
) -> bool {
    if is_unresolved(reader, read) || is_unresolved(writer, written) {
        return may_be_same_type(&read.type_name, &written.type_name);
    }
    let kind = encoding(read.kind());
    if kind != encoding(written.kind()) {
        return false;
    }
    let read_type = Side::new(reader.schema, &read.type_name);
    let written_type = Side::new(writer.schema, &written.type_name);
    let Some((read_type, written_type)) = read_type.zip(written_type) else {
        // Confluent compares labels only where both fields have one.
        let labels = [reader.label(read), writer.label(written)];
        return kind == Type::Bytes || labels[0] == labels[1] || labels.contains(&"");
    };
    let is_map = reader.schema.map_entry(read).is_some();
    let matches = is_map == writer.schema.map_entry(written).is_some()
        && (is_map || read_type.local_name() == written_type.local_name());
    if matches {
        pending.push((read_type, written_type));
    }
    matches
}

/// Whether the field's type comes from an import that the schema has no reference for. Only its
/// name is known, as it was written.
fn is_unresolved(side: Side<'_>, field: &Field) -> bool {
    !field.type_name.is_empty() && side.schema.names.get(&field.type_name).is_none()
}

fn may_be_same_type(a: &str, b: &str) -> bool {
    let mut parts = a.rsplit('.').zip(b.rsplit('.'));
    parts.all(|(a, b)| a == b || a.is_empty() || b.is_empty()) && !a.is_empty() && !b.is_empty()
}

/// One representative of each group of interchangeable types.
fn encoding(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}

fn oneofs(check: &mut Comparison, reader: &Fields<'_>, writer: &Fields<'_>) {
    let mut names = HashSet::new();
    for (name, members) in reader.oneofs() {
        names.insert(name);
        let mut origins = members
            .iter()
            .filter_map(|field| writer.get(field.number))
            .map(Field::declared_oneof);
        if let Some(first) = origins.next()
            && origins.any(|origin| origin.is_none() || origin != first)
        {
            check.at(name, |check| {
                check.add_reason("the reader's oneof has fields that the writer can set together");
            });
        }
    }
    let is_read = |field: &Field| reader.get(field.number).is_some();
    for (name, members) in writer.oneofs() {
        if names.contains(name) || members.iter().any(|field| is_read(field)) {
            for field in members.iter().filter(|field| !is_read(field)) {
                let reason = format!(
                    "the reader does not have field {} of the oneof {name}",
                    field.number
                );
                check.at(&field.name, |check| check.add_reason(&reason));
            }
        }
    }
}
