//! Prints a resolved file as canonical source text.
//!
//! Records select their message by position, so every message keeps its position. Among nested
//! messages, the entry type of a map takes a position too, but Java counts it only if the text spells it out.

use std::collections::HashSet;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, OneofDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::options::{assignments, check_size, literal, quoted};
use crate::SchemaError;

type Printed = Result<(), SchemaError>;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    /// Maps are `map` fields, which is the only form that Protobuf compilers accept.
    Usual,
    /// An entry type that precedes a declared message is spelled out, so that Java counts it.
    SpelledEntries,
    /// Sorted, with the maps after the nested messages. A Java client that normalizes counts no entry types.
    Normalized,
}

pub(super) fn print(file: &FileDescriptor, style: Style) -> Result<String, SchemaError> {
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
        proto2: file.syntax() == Syntax::Proto2,
        style,
    };
    printer.file(file)?;
    Ok(printer.out)
}

struct Printer {
    out: String,
    depth: usize,
    proto2: bool,
    style: Style,
}

impl Printer {
    fn line(&mut self, text: &str) -> Printed {
        self.out.extend([&"  ".repeat(self.depth), text, "\n"]);
        check_size(self.out.len())
    }

    fn sorted_lines(&mut self, mut lines: Vec<String>) -> Printed {
        lines.sort_unstable();
        lines.iter().try_for_each(|line| self.line(line))
    }

    fn open(&mut self, keyword: &str, name: &str) -> Printed {
        if self.depth == 0 {
            self.line("")?;
        }
        self.line(&format!("{keyword} {name} {{"))?;
        self.depth += 1;
        Ok(())
    }

    fn close(&mut self) -> Printed {
        self.depth -= 1;
        self.line("}")
    }

    fn options(&mut self, options: &DynamicMessage) -> Printed {
        assignments(options)?
            .iter()
            .try_for_each(|option| self.line(&format!("option {option};")))
    }

    fn statement(&mut self, text: &str, options: &[String]) -> Printed {
        self.line(&if options.is_empty() {
            format!("{text};")
        } else {
            format!("{text} [{}];", options.join(", "))
        })
    }

    fn file(&mut self, file: &FileDescriptor) -> Printed {
        let proto = file.file_descriptor_proto();
        self.line(&format!(
            "syntax = \"proto{}\";",
            if self.proto2 { 2 } else { 3 }
        ))?;
        if !proto.package().is_empty() {
            self.line(&format!("package {};", proto.package()))?;
        }
        if !proto.dependency.is_empty() {
            self.line("")?;
        }
        let mut imports = (0..).zip(&proto.dependency).map(|(index, path)| {
            let kind = if proto.public_dependency.contains(&index) {
                "public "
            } else if proto.weak_dependency.contains(&index) {
                "weak "
            } else {
                ""
            };
            format!("import {kind}{};", quoted(path))
        });
        if self.style == Style::Normalized {
            self.sorted_lines(imports.collect())?;
        } else {
            imports.try_for_each(|import| self.line(&import))?;
        }
        self.options(&file.options())?;
        file.messages()
            .try_for_each(|message| self.message(&message))?;
        file.enums().try_for_each(|item| self.enumeration(&item))?;
        file.extensions()
            .try_for_each(|field| self.extension(&field))?;
        file.services()
            .try_for_each(|service| self.service(&service))
    }

    fn message(&mut self, message: &MessageDescriptor) -> Printed {
        let proto = message.descriptor_proto();
        self.open("message", message.name())?;
        self.options(&message.options())?;
        let reserved = proto
            .reserved_range
            .iter()
            .map(|it| range("reserved", it.start(), it.end() - 1));
        let extensions = proto
            .extension_range
            .iter()
            .map(|it| range("extensions", it.start(), it.end() - 1));
        self.sorted_lines(
            reserved
                .chain(extensions)
                .chain(message.reserved_names().map(reserved_name))
                .collect(),
        )?;
        let entries = self.hidden_entries(message);
        let spelled = |inner: &MessageDescriptor| !entries.contains(inner.name());
        let moves_maps = self.style == Style::Normalized;
        let mut nested = message
            .child_messages()
            .filter(|inner| !moves_maps || spelled(inner));
        let mut oneofs = HashSet::new();
        for field in self.in_order(message.fields().collect()) {
            if let Some(oneof) = declared_oneof(&field) {
                if oneofs.insert(oneof.name().to_owned()) {
                    self.oneof(&oneof)?;
                }
                continue;
            }
            let entry = implicit_entry(&field).filter(|entry| entries.contains(entry.name()));
            if entry.is_some() {
                nested
                    .by_ref()
                    .take_while(spelled)
                    .try_for_each(|inner| self.message(&inner))?;
            }
            self.member(&field, entry)?;
        }
        nested.try_for_each(|inner| self.message(&inner))?;
        message
            .child_enums()
            .try_for_each(|item| self.enumeration(&item))?;
        message
            .child_extensions()
            .try_for_each(|field| self.extension(&field))?;
        self.close()
    }

    /// The entry types that are printed as `map` fields.
    fn hidden_entries(&self, message: &MessageDescriptor) -> HashSet<String> {
        let entries: HashSet<_> = message
            .fields()
            .filter_map(|field| implicit_entry(&field))
            .map(|entry| entry.name().to_owned())
            .collect();
        if self.style != Style::SpelledEntries {
            return entries;
        }
        let nested = message.descriptor_proto().nested_type.iter().rev();
        nested
            .map_while(|inner| entries.get(inner.name()).cloned())
            .collect()
    }

    fn in_order(&self, mut fields: Vec<FieldDescriptor>) -> Vec<FieldDescriptor> {
        fields.sort_unstable_by_key(|field| {
            (
                (self.style == Style::Normalized).then(|| field.number()),
                field.path().last().copied(),
            )
        });
        fields
    }

    fn oneof(&mut self, oneof: &OneofDescriptor) -> Printed {
        self.open("oneof", oneof.name())?;
        self.options(&oneof.options())?;
        self.in_order(oneof.fields().collect())
            .iter()
            .try_for_each(|field| self.member(field, None))?;
        self.close()
    }

    fn member(&mut self, field: &FieldDescriptor, entry: Option<MessageDescriptor>) -> Printed {
        let default = Value::default_value_for_field(field);
        self.field(
            field.field_descriptor_proto(),
            &field.kind(),
            entry,
            &default,
            &field.options(),
        )
    }

    fn extension(&mut self, field: &ExtensionDescriptor) -> Printed {
        self.open(
            "extend",
            &format!(".{}", field.containing_message().full_name()),
        )?;
        let default = Value::default_value_for_extension(field);
        self.field(
            field.field_descriptor_proto(),
            &field.kind(),
            None,
            &default,
            &field.options(),
        )?;
        self.close()
    }

    fn field(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        entry: Option<MessageDescriptor>,
        default: &Value,
        options: &DynamicMessage,
    ) -> Printed {
        let declared = match entry {
            Some(entry) => map_name(&entry),
            None => [label(field, self.proto2), &type_name(kind)].join(" "),
        };
        let mut options = assignments(options)?;
        if field.default_value.is_some() {
            options.push(format!("default = {}", literal(default, kind)?));
        }
        if field.json_name() != camel_case(field.name()) {
            options.push(format!("json_name = {}", quoted(field.json_name())));
        }
        self.statement(
            &format!(
                "{} {} = {}",
                declared.trim_start(),
                field.name(),
                field.number()
            ),
            &options,
        )
    }

    fn enumeration(&mut self, item: &EnumDescriptor) -> Printed {
        self.open("enum", item.name())?;
        self.options(&item.options())?;
        let reserved = item
            .reserved_ranges()
            .map(|it| range("reserved", *it.start(), *it.end()));
        self.sorted_lines(
            reserved
                .chain(item.reserved_names().map(reserved_name))
                .collect(),
        )?;
        let mut values: Vec<_> = item.values().collect();
        // The first constant is the default, so it stays first.
        values.sort_unstable_by_key(|value| {
            let position = value.path().last().copied();
            (
                (self.style == Style::Normalized && position != Some(0)).then(|| value.number()),
                position,
            )
        });
        for value in values {
            self.statement(
                &format!("{} = {}", value.name(), value.number()),
                &assignments(&value.options())?,
            )?;
        }
        self.close()
    }

    fn service(&mut self, service: &ServiceDescriptor) -> Printed {
        let side = |stream, message: MessageDescriptor| {
            format!(
                "({}.{})",
                if stream { "stream " } else { "" },
                message.full_name()
            )
        };
        self.open("service", service.name())?;
        self.options(&service.options())?;
        for method in service.methods() {
            let input = side(method.is_client_streaming(), method.input());
            let output = side(method.is_server_streaming(), method.output());
            self.open("rpc", &format!("{}{input} returns {output}", method.name()))?;
            self.options(&method.options())?;
            self.close()?;
        }
        self.close()
    }
}

/// The field's oneof, unless that only stands for proto3's `optional`.
pub(super) fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// The label as it is written, which may be empty.
pub(super) fn label(field: &FieldDescriptorProto, proto2: bool) -> &'static str {
    match field.label() {
        Label::Repeated => "repeated",
        Label::Required => "required",
        Label::Optional if field.proto3_optional() || (proto2 && field.oneof_index.is_none()) => {
            "optional"
        }
        Label::Optional => "",
    }
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(item) => format!(".{}", item.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

pub(super) fn map_name(entry: &MessageDescriptor) -> String {
    format!(
        "map<{}, {}>",
        type_name(&entry.map_entry_key_field().kind()),
        type_name(&entry.map_entry_value_field().kind())
    )
}

/// The field's type, if it is the one that the `map` syntax would declare.
fn implicit_entry(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    field
        .kind()
        .as_message()
        .filter(|entry| {
            field.is_map()
                && entry.parent_message().as_ref() == Some(field.parent_message())
                && entry.name() == camel_case(&format!("_{}_entry", field.name()))
        })
        .cloned()
}

fn camel_case(name: &str) -> String {
    let previous = std::iter::once(' ').chain(name.chars());
    name.chars()
        .zip(previous)
        .filter(|&(c, _)| c != '_')
        .map(|(c, previous)| {
            if previous == '_' {
                c.to_ascii_uppercase()
            } else {
                c
            }
        })
        .collect()
}

fn range(keyword: &str, first: i32, last: i32) -> String {
    if first == last {
        format!("{keyword} {first};")
    } else {
        format!("{keyword} {first} to {last};")
    }
}

fn reserved_name(name: &str) -> String {
    format!("reserved {};", quoted(name))
}
