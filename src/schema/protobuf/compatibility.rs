//! Compares messages by name and their fields by number.

use std::collections::HashSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::Protobuf;
use super::print::{declared_oneof, label, map_name, type_name};
use crate::comparison::Comparison;

/// The messages of the reader and the writer that remain to be compared.
type Pending = Vec<(MessageDescriptor, MessageDescriptor)>;

impl Protobuf {
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        let (reader, writer) = (self.indexed_file(), writer.indexed_file());
        Comparison::run(|check| {
            if reader.package_name() != writer.package_name() {
                return check.reject(&format!(
                    "the reader's package is {:?}, but the writer's is {:?}",
                    reader.package_name(),
                    writer.package_name()
                ));
            }
            let mut pending = Pending::new();
            for written in super::declared_messages(&writer) {
                match reader
                    .parent_pool()
                    .get_message_by_name(written.full_name())
                {
                    Some(read) if read.parent_file() == reader => pending.push((read, written)),
                    _ => check.at(local_name(&written), |check| {
                        check.reject("the reader does not have this message");
                    }),
                }
            }
            pending.reverse();
            let mut seen = HashSet::new();
            while let Some((read, written)) = pending.pop() {
                let pair = format!("{} {}", read.full_name(), written.full_name());
                if check.spend_on(&pair) && seen.insert(pair) {
                    check.at(local_name(&written), |check| {
                        fields(check, &read, &written, &mut pending);
                        oneofs(check, &read, &written);
                    });
                }
            }
        })
    }
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn fields(
    check: &mut Comparison,
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    pending: &mut Pending,
) {
    for (one, other, side) in [(reader, writer, "writer"), (writer, reader, "reader")] {
        for field in one.fields() {
            check.at(field.name(), |check| {
                if field.is_required() && other.get_field(field.number()).is_none() {
                    check.reject(&format!(
                        "the {side} does not have the required field {}",
                        field.number()
                    ));
                }
            });
        }
    }
    for read in reader.fields() {
        if let Some(written) = writer.get_field(read.number())
            && !field_matches(&read, &written, pending)
        {
            let reason = format!(
                "field {} is {} for the reader, but {} for the writer",
                read.number(),
                describe(&read),
                describe(&written)
            );
            check.at(read.name(), |check| check.reject(&reason));
        }
    }
}

fn label_of(field: &FieldDescriptor) -> &'static str {
    label(
        field.field_descriptor_proto(),
        field.parent_file().syntax() == Syntax::Proto2,
    )
}

fn describe(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => map_name(&entry),
        kind => format!("{} {}", label_of(field), type_name(&kind))
            .trim_start()
            .to_owned(),
    }
}

fn field_matches(
    reader: &FieldDescriptor,
    writer: &FieldDescriptor,
    pending: &mut Pending,
) -> bool {
    match (encoding(reader.kind()), encoding(writer.kind())) {
        (Kind::Message(read), Kind::Message(written)) => {
            let matches = reader.is_map() == writer.is_map()
                && (reader.is_map() || local_name(&read) == local_name(&written));
            if matches {
                pending.push((read, written));
            }
            matches
        }
        (read, written) => {
            // Confluent compares labels only where both fields have one.
            let labels = [label_of(reader), label_of(writer)];
            read == written
                && (read == Kind::Bytes || labels[0] == labels[1] || labels.contains(&""))
        }
    }
}

/// One representative of each group of interchangeable types.
fn encoding(kind: Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other,
    }
}

fn oneofs(check: &mut Comparison, reader: &MessageDescriptor, writer: &MessageDescriptor) {
    let mut names = HashSet::new();
    for oneof in reader.oneofs() {
        names.insert(oneof.name().to_owned());
        let mut origins = oneof
            .fields()
            .filter_map(|field| writer.get_field(field.number()))
            .map(|field| declared_oneof(&field));
        if let Some(first) = origins.next()
            && origins.any(|origin| origin.is_none() || origin != first)
        {
            check.at(oneof.name(), |check| {
                check.reject("the reader's oneof has fields that the writer can set together");
            });
        }
    }
    let is_read = |field: &FieldDescriptor| reader.get_field(field.number()).is_some();
    for oneof in writer.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        if names.contains(oneof.name()) || oneof.fields().any(|field| is_read(&field)) {
            for field in oneof.fields().filter(|field| !is_read(field)) {
                let reason = format!(
                    "the reader does not have field {} of the oneof {}",
                    field.number(),
                    oneof.name()
                );
                check.at(field.name(), |check| check.reject(&reason));
            }
        }
    }
}
