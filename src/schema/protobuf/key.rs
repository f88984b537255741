//! The key of a schema: its canonical text without all that Confluent's Java client drops or
//! reorders.
//!
//! Java prints either the text that Square's Wire has parsed, or a descriptor. Whatever it keeps
//! stays in the key, also the order of plain fields and custom options. Otherwise a change to those
//! would not make a new version.

use std::collections::{HashMap, HashSet};

use super::Protobuf;
use super::print::{Style, print};
use super::tree::{Field, File, Label, Message, Options, Type, camel_case};
use super::walk::{Node, change};
use crate::SchemaError;

/// Java prints `max` for the end of any range that reaches this number, although an enum's numbers
/// go further.
const FIELD_NUMBER_MAX: i32 = 536_870_911;

/// The standard options that Java does not print from a descriptor. `default` is among the options
/// only in proto3, where it has no effect.
const LOST_OPTIONS: [&str; 6] = [
    "default",
    "deprecated_legacy_json_field_conflicts",
    "lazy",
    "php_generic_services",
    "unverified_lazy",
    "weak",
];

impl Protobuf {
    pub(crate) fn key(&self) -> Result<String, SchemaError> {
        let mut file = self.file().clone();
        change(&mut file, &mut |place, mut node| {
            keep_options(node.options(), &|option| !is_lost(option));
            match node {
                Node::File(file) => {
                    arrange_imports(file);
                    file.extensions.sort_by(by_extendee);
                }
                Node::Message(message) => {
                    message.fields.sort_by_key(rank);
                    message.extensions.sort_by(by_extendee);
                    let scope = format!("{}.", place.full_name(&message.name));
                    arrange_nested(message, &scope);
                }
                Node::Oneof(oneof) => oneof.options = None,
                Node::ExtensionRange(range) => {
                    keep_options(&mut range.options, &|option| !option.starts_with('('));
                }
                Node::Enum(item) => {
                    for range in &mut item.reserved_ranges {
                        if range.end > range.start && range.end >= FIELD_NUMBER_MAX {
                            range.end = i32::MAX;
                        }
                    }
                }
                _ => {}
            }
        });
        print(&file, Style::Usual)
    }
}

fn keep_options(options: &mut Option<Options>, keeps: &dyn Fn(&String) -> bool) {
    if let Some(options) = options {
        options.defined.retain(keeps);
        options.undefined.retain(keeps);
    }
}

fn is_lost(option: &str) -> bool {
    let Some((name, value)) = option.split_once(" = ") else {
        return false;
    };
    let is_empty_meta = name.starts_with("(confluent.") && value == "{  }";
    is_empty_meta || LOST_OPTIONS.contains(&name)
}

/// Java prints the public imports last, and the weak ones not at all.
fn arrange_imports(file: &mut File) {
    let public: HashSet<_> = file.public_imports.drain(..).collect();
    let weak: HashSet<_> = file.weak_imports.drain(..).collect();
    let mut last = Vec::new();
    for (position, import) in (0..).zip(std::mem::take(&mut file.imports)) {
        if public.contains(&position) {
            last.push(import);
        } else if !weak.contains(&position) {
            file.imports.push(import);
        }
    }
    let positions = (0..).skip(file.imports.len());
    file.public_imports.extend(positions.take(last.len()));
    file.imports.append(&mut last);
}

fn by_extendee(a: &Field, b: &Field) -> std::cmp::Ordering {
    a.extendee.cmp(&b.extendee)
}

/// Java prints plain fields, then oneofs, then groups. Within a oneof, the groups come last too.
fn rank(field: &Field) -> u8 {
    let is_group = field.kind() == Type::Group;
    match (field.declared_oneof().is_some(), is_group) {
        (false, false) => 0,
        (true, false) => 1,
        (true, true) => 2,
        (false, true) => 3,
    }
}

/// Moves the types that maps and groups declare behind the other nested messages, because Java's
/// text does not say where they were. `scope` precedes the name of each nested type.
fn arrange_nested(message: &mut Message, scope: &str) {
    let names = message.messages.iter().map(|inner| inner.name.clone());
    let positions: HashMap<_, _> = names.zip(0_usize..).collect();
    let mut new_names = HashSet::new();
    let mut nested: Vec<_> = message.messages.drain(..).map(Some).collect();
    let mut last = Vec::new();
    for field in &mut message.fields {
        let name = field.type_name.strip_prefix(scope);
        let Some(&position) = name.and_then(|name| positions.get(name)) else {
            continue;
        };
        let is_group = field.kind() == Type::Group;
        let is_repeated = field.label() == Label::Repeated;
        let is_implicit = |inner: &mut Message| is_group || (is_repeated && inner.is_map_entry());
        let Some(mut inner) = nested[position].take_if(is_implicit) else {
            continue;
        };
        // When Java builds a descriptor, it calls the entry type of `tags` not `TagsEntry` but
        // `tagsEntry`.
        let usual_name = camel_case(&format!("_{}_entry", field.name));
        let is_free = !positions.contains_key(&usual_name) && new_names.insert(usual_name.clone());
        if is_free && !is_group {
            field.type_name = format!("{scope}{usual_name}");
            inner.name = usual_name;
        }
        last.push(inner);
    }
    message.messages = nested.into_iter().flatten().chain(last).collect();
}
