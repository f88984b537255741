//! Rejects syntax trees that are malformed or too large, before their names are resolved.

use super::literal::unescape;
use super::source::{NO_EDITIONS, is_in_name};
use super::tree::{Field, File, Label, Message, Type};
use super::walk::{Fault, Node, Place, walk};
use crate::limits::{Declarations, PROTOBUF_NESTING_MAX, check_name};

/// Each field is compared with each range.
const RANGES_MAX: usize = 1000;

type Checked = Result<(), String>;

/// `declarations` counts those of a schema and of its imports.
pub(super) fn check(
    file: &mut File,
    declarations: &mut Declarations,
    from_text: bool,
) -> Result<(), Fault> {
    walk(file, &mut |place, node| {
        declaration(place, node, declarations, from_text).map_err(|reason| place.fault(&[], reason))
    })
}

fn declaration(
    place: &Place,
    mut node: Node<'_>,
    declarations: &mut Declarations,
    from_text: bool,
) -> Checked {
    if let Some(name) = node.name() {
        if name.is_empty() || !name.chars().all(is_in_name) {
            return Err(format!("{name:?} is not a valid name"));
        }
        declarations.add(&place.full_name(name)[1..])?;
    }
    let options = node.options().as_ref();
    require(
        from_text || options.is_none_or(|it| it.written.is_empty()),
        "descriptors with uninterpreted options are not supported",
    )?;
    match node {
        Node::File(it) => file(it),
        Node::Message(it) => message(it, place.path.len() / 2),
        Node::Field(it) => {
            require(
                it.extendee.is_none(),
                "only an extension can extend a message",
            )?;
            field(it, from_text)
        }
        Node::Extension(it) => {
            dotted_name(it.extendee())?;
            field(it, from_text)
        }
        Node::Enum(it) => ranges(it.reserved_ranges.len()),
        Node::Method(it) => dotted_name(&it.input).and_then(|()| dotted_name(&it.output)),
        Node::Oneof(_) | Node::ExtensionRange(_) | Node::Constant(_) | Node::Service(_) => Ok(()),
    }
}

fn file(file: &File) -> Checked {
    if !file.package.is_empty() {
        dotted_name(&file.package)?;
    }
    check_name(file.package.len())?;
    require(
        file.package.split('.').count() <= PROTOBUF_NESTING_MAX,
        "the package name has too many parts",
    )?;
    require(file.syntax() != "editions", NO_EDITIONS)?;
    require(
        matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")),
        "the syntax must be proto2 or proto3",
    )?;
    let mut positions = file.public_imports.iter().chain(&file.weak_imports);
    require(
        positions.all(|&position| (position as usize) < file.imports.len()),
        "the descriptor has invalid imports",
    )
}

fn message(message: &Message, depth: usize) -> Checked {
    if depth > PROTOBUF_NESTING_MAX {
        return Err(format!(
            "the schema exceeds the limit of {PROTOBUF_NESTING_MAX} levels of nesting"
        ));
    }
    let mut oneofs = message.fields.iter().filter_map(|field| field.oneof_index);
    require(
        oneofs.all(|index| (index as usize) < message.oneofs.len()),
        "a field belongs to a oneof that the message does not have",
    )?;
    ranges(message.reserved_ranges.len() + message.extension_ranges.len())
}

fn field(field: &Field, from_text: bool) -> Checked {
    let has_named_type = !field.type_name.is_empty()
        || matches!(field.kind(), Type::Message | Type::Group | Type::Enum);
    if has_named_type {
        dotted_name(&field.type_name)?;
    }
    let Some(default) = &field.default_value else {
        return Ok(());
    };
    require(
        field.label() != Label::Repeated,
        "a repeated field cannot have a default",
    )?;
    require(
        field.kind() != Type::Bytes || unescape(default).is_some(),
        "the default has an invalid escape",
    )?;
    // Other defaults become a part of the canonical text as they are.
    let is_quoted = !has_named_type && matches!(field.kind(), Type::String | Type::Bytes);
    require(
        from_text || is_quoted || default.chars().all(|c| is_in_name(c) || "+.".contains(c)),
        "the default is neither a number nor a name",
    )
}

fn dotted_name(name: &str) -> Checked {
    if name.is_empty() || !name.chars().all(|c| is_in_name(c) || c == '.') {
        return Err(format!("{name:?} is not a valid name"));
    }
    Ok(())
}

fn require(holds: bool, reason: &str) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(reason.to_owned())
    }
}

fn ranges(count: usize) -> Checked {
    if count > RANGES_MAX {
        return Err(format!(
            "this type exceeds the limit of {RANGES_MAX} reserved ranges"
        ));
    }
    Ok(())
}
