//! Rejects descriptors that are unsupported, or on which `prost-reflect` would panic or take too long.

use std::collections::HashSet;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::source::{NO_EDITIONS, NO_RANGE_OPTIONS, is_word};
use crate::limits::{Declarations, PROTOBUF_NESTING_MAX, check_name};

/// The library compares each field with each range.
const RANGES_MAX: usize = 1000;

type Checked = Result<(), String>;

/// What a schema and its imports have declared so far.
#[derive(Default)]
pub(super) struct Seen {
    declarations: Declarations,
    /// The short name of each extended message, and the number. Names are not resolved yet.
    extensions: HashSet<(String, i32)>,
}

/// An error has the path of the declaration, as in `SourceCodeInfo`.
pub(super) fn check(
    file: &FileDescriptorProto,
    seen: &mut Seen,
    from_text: bool,
) -> Result<(), (Vec<i32>, String)> {
    let mut guard = Guard {
        seen,
        from_text,
        path: Vec::new(),
    };
    guard.file(file).map_err(|reason| (guard.path, reason))
}

struct Guard<'a> {
    seen: &'a mut Seen,
    from_text: bool,
    path: Vec<i32>,
}

/// The options of each kind of declaration have a type of their own.
macro_rules! raw_options {
    ($declaration:expr) => {
        $declaration
            .options
            .as_ref()
            .map_or(&[][..], |all| &all.uninterpreted_option)
    };
}

impl Guard<'_> {
    /// `tag` is the number that `descriptor.proto` gives to the list.
    fn each<T>(
        &mut self,
        tag: i32,
        list: &[T],
        check: &dyn Fn(&mut Self, &T) -> Checked,
    ) -> Checked {
        for (index, item) in (0..).zip(list) {
            self.path.extend([tag, index]);
            check(self, item)?;
            self.path.truncate(self.path.len() - 2);
        }
        Ok(())
    }

    fn options(&self, options: &[UninterpretedOption]) -> Checked {
        require(
            self.from_text || options.is_empty(),
            "descriptors with uninterpreted options are not supported",
        )
    }

    /// Returns the full name.
    fn declare(
        &mut self,
        scope: &str,
        name: &str,
        options: &[UninterpretedOption],
    ) -> Result<String, String> {
        if name.is_empty() || !name.chars().all(is_word) {
            return Err(format!("{name:?} is not a valid name"));
        }
        self.options(options)?;
        let full = format!("{scope}.{name}");
        self.seen.declarations.add(&full)?;
        Ok(full)
    }

    fn file(&mut self, file: &FileDescriptorProto) -> Checked {
        let scope = file.package();
        check_name(scope.len())?;
        require(
            scope.split('.').count() <= PROTOBUF_NESTING_MAX,
            "the package name has too many parts",
        )?;
        require(file.syntax() != "editions", NO_EDITIONS)?;
        require(
            matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")),
            "the syntax must be proto2 or proto3",
        )?;
        require(
            file.public_dependency.len() + file.weak_dependency.len() <= file.dependency.len(),
            "the descriptor has invalid imports",
        )?;
        self.options(raw_options!(file))?;
        self.each(4, &file.message_type, &|this, message| {
            this.message(scope, message)
        })?;
        self.each(5, &file.enum_type, &|this, item| {
            this.enumeration(scope, item)
        })?;
        self.each(6, &file.service, &|this, service| {
            let scope = this.declare(scope, service.name(), raw_options!(service))?;
            this.each(2, &service.method, &|this, method| {
                this.declare(&scope, method.name(), raw_options!(method))
                    .map(drop)
            })
        })?;
        self.each(7, &file.extension, &|this, field| {
            this.extension(scope, field)
        })
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) -> Checked {
        if self.path.len() / 2 > PROTOBUF_NESTING_MAX {
            return Err(format!(
                "the schema exceeds the limit of {PROTOBUF_NESTING_MAX} levels of nesting"
            ));
        }
        require(
            scope.trim_start_matches('.') != "google.protobuf"
                || !message.name().ends_with("Options"),
            "google/protobuf/descriptor.proto is built in and cannot be redefined",
        )?;
        let scope = &self.declare(scope, message.name(), raw_options!(message))?;
        require(
            !is_map_entry(message) || has_key_and_value(message),
            "a map entry must have exactly the fields key = 1 and value = 2",
        )?;
        require(
            message
                .extension_range
                .iter()
                .all(|range| range.options.is_none()),
            NO_RANGE_OPTIONS,
        )?;
        require(
            message.field.iter().all(|field| field.extendee.is_none()),
            "only an extension can extend a message",
        )?;
        let reserved = message
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let extensions = message
            .extension_range
            .iter()
            .map(|range| (range.start(), range.end()));
        ranges(
            reserved
                .chain(extensions)
                .map(|(start, end)| (start, end.max(0) - 1))
                .collect(),
        )?;
        self.each(2, &message.field, &|this, field| this.field(scope, field))?;
        self.each(3, &message.nested_type, &|this, inner| {
            this.message(scope, inner)
        })?;
        self.each(4, &message.enum_type, &|this, item| {
            this.enumeration(scope, item)
        })?;
        self.each(6, &message.extension, &|this, field| {
            this.extension(scope, field)
        })?;
        self.each(8, &message.oneof_decl, &|this, oneof| {
            this.declare(scope, oneof.name(), raw_options!(oneof))
                .map(drop)
        })
    }

    fn extension(&mut self, scope: &str, field: &FieldDescriptorProto) -> Checked {
        require(
            field.extendee.is_some(),
            "an extension must name the message that it extends",
        )?;
        let extended = field.extendee().rsplit('.').next().unwrap_or_default();
        require(
            self.seen
                .extensions
                .insert((extended.to_owned(), field.number())),
            "another extension of this message has the same number",
        )?;
        self.field(scope, field)
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Checked {
        self.declare(scope, field.name(), raw_options!(field))?;
        require(
            field.r#type() != Type::Group,
            "Protobuf groups are not supported; use a nested message",
        )?;
        let Some(default) = &field.default_value else {
            return Ok(());
        };
        require(
            field.label() != Label::Repeated,
            "a repeated field cannot have a default",
        )?;
        let overflows = default
            .replace(r"\\", "-")
            .as_bytes()
            .windows(2)
            .any(|pair| matches!(pair, [b'\\', b'4'..=b'7']));
        require(
            field.r#type() != Type::Bytes || (default.is_ascii() && !overflows),
            "the default has an invalid escape",
        )
    }

    fn enumeration(&mut self, scope: &str, item: &EnumDescriptorProto) -> Checked {
        self.declare(scope, item.name(), raw_options!(item))?;
        ranges(
            item.reserved_range
                .iter()
                .map(|range| (range.start(), range.end()))
                .collect(),
        )?;
        self.each(2, &item.value, &|this, value| {
            this.declare(scope, value.name(), raw_options!(value))
                .map(drop)
        })
    }
}

fn require(holds: bool, reason: &str) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(reason.to_owned())
    }
}

fn ranges(mut inclusive: Vec<(i32, i32)>) -> Checked {
    if inclusive.len() > RANGES_MAX {
        return Err(format!(
            "this type exceeds the limit of {RANGES_MAX} reserved ranges"
        ));
    }
    inclusive.sort_unstable();
    require(
        inclusive.iter().all(|(first, last)| first <= last)
            && inclusive.is_sorted_by(|a, b| a.1 < b.0),
        "ranges of numbers must not be empty or overlap",
    )
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message
        .options
        .as_ref()
        .is_some_and(|options| options.map_entry == Some(true))
        || raw_options!(message).iter().any(|option| {
            option.identifier_value() == "true"
                && matches!(&option.name[..], [name] if name.name_part == "map_entry")
        })
}

fn has_key_and_value(entry: &DescriptorProto) -> bool {
    let [key, value] = &entry.field[..] else {
        return false;
    };
    (key.name(), key.number(), key.label()) == ("key", 1, Label::Optional)
        && (value.name(), value.number(), value.label()) == ("value", 2, Label::Optional)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
}
