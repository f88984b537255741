//! Builds the descriptors with which `prost-reflect` reads and writes records.
//!
//! That library checks a file as a compiler would, so it gets only the parts that records need.
//! Where it would reject two names as too similar, the later one is disguised with a suffix.

use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use prost_reflect::{
    DescriptorPool, EnumDescriptor, EnumValueDescriptor, FieldDescriptor, MessageDescriptor,
};

use super::tree::{Enum, Field, File, Flag, Message, Range};
use super::walk::{Node, Place, change};

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";
const FIRST_CUSTOM_OPTION: i32 = 1000;

/// The name that the schema gives to a field, a oneof or a constant of the pool.
pub(super) fn declared(name: &str) -> &str {
    name.split_once('#').map_or(name, |(declared, _)| declared)
}

/// The field with this name or, failing that, with this JSON name.
pub(super) fn field(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let plain = message.get_field_by_name(name);
    plain
        .or_else(|| message.get_field_by_name(&disguised(name, "")))
        .or_else(|| message.get_field_by_json_name(name))
}

pub(super) fn constant(item: &EnumDescriptor, name: &str) -> Option<EnumValueDescriptor> {
    item.get_value_by_name(name)
        .or_else(|| item.get_value_by_name(&disguised(name, item.name())))
}

/// Different names differ even without their underscores and in lower case, which is how the
/// library compares fields.
fn disguised(name: &str, owner: &str) -> String {
    name.bytes()
        .fold(format!("{name}#{owner}#"), |mut out, byte| {
            _ = write!(out, "{byte:02x}");
            out
        })
}

pub(super) fn build(files: &[File]) -> Result<DescriptorPool, String> {
    let names: Vec<_> = files.iter().map(|file| file.name.clone()).collect();
    let mut files = files.to_vec();
    let mut builder = Builder::default();
    for (index, file) in files.iter_mut().enumerate() {
        // The names of types were resolved against all earlier files.
        file.imports = names[..index].to_vec();
        file.public_imports.clear();
        file.weak_imports.clear();
        file.services.clear();
        builder.strip(file);
    }
    let mut set = Vec::new();
    for file in &mut files {
        builder.separate(file);
        prost::encoding::message::encode(1, &*file, &mut set);
    }
    DescriptorPool::decode(&set[..]).map_err(|error| error.to_string())
}

#[derive(Default)]
struct Builder {
    /// The full names that are in use.
    taken: HashSet<String>,
    /// By the full name of a message.
    extension_ranges: HashMap<String, Vec<Range>>,
    /// How many extensions a message has with a number.
    extensions: HashMap<(String, i32), usize>,
}

impl Builder {
    /// Removes what records do not need, and notes the names of packages and types.
    fn strip(&mut self, file: &mut File) {
        let scope = file.scope() + ".";
        let packages = scope.match_indices('.').map(|(end, _)| &scope[..end]);
        self.taken.extend(packages.map(str::to_owned));
        let is_built_in = file.name == DESCRIPTOR;
        change(file, &mut |place, mut node| {
            let options = node.options().take();
            let keep = |flag: Flag| flag.get(options.as_ref()).map(|value| flag.alone(value));
            match node {
                Node::Message(message) => {
                    let has_standard_name = place.scope.trim_start_matches('.')
                        == "google.protobuf"
                        && message.name.ends_with("Options");
                    if has_standard_name && !is_built_in {
                        hide_standard_options(message);
                    } else if message.has_key_and_value() {
                        message.options = keep(Flag::MAP_ENTRY);
                    }
                    self.strip_message(place, message);
                }
                Node::Field(field) | Node::Extension(field) => {
                    field.options = keep(Flag::PACKED);
                    field.default_value = None;
                    if let Some(extendee) = field.extendee.clone() {
                        *self.extensions.entry((extendee, field.number)).or_default() += 1;
                    }
                }
                Node::Enum(item) => {
                    item.options = Some(Flag::ALLOW_ALIAS.alone(true));
                    item.reserved_ranges.clear();
                    self.taken.insert(place.full_name(&item.name));
                }
                _ => {}
            }
        });
    }

    fn strip_message(&mut self, place: &Place, message: &mut Message) {
        message.reserved_ranges.clear();
        let fields = &message.fields;
        let ranges = &mut message.extension_ranges;
        ranges.retain(|range| !fields.iter().any(|field| contains(range, field)));
        let name = place.full_name(&message.name);
        if !ranges.is_empty() {
            self.extension_ranges.insert(name.clone(), ranges.clone());
        }
        self.taken.insert(name);
    }

    /// Disguises the names that collide, and removes the extensions that do.
    fn separate(&mut self, file: &mut File) {
        let proto2 = file.is_proto2();
        change(file, &mut |place, node| match node {
            Node::File(file) => self.extend(&place.scope, &mut file.extensions),
            Node::Message(message) => {
                let scope = place.full_name(&message.name);
                self.fields(&scope, &mut message.fields, proto2);
                self.extend(&scope, &mut message.extensions);
            }
            Node::Oneof(oneof) => self.claim(&place.scope, &mut oneof.name, "oneof"),
            Node::Enum(Enum {
                name, constants, ..
            }) => {
                for constant in constants {
                    self.claim(&place.scope, &mut constant.name, name);
                }
            }
            _ => {}
        });
    }

    fn claim(&mut self, scope: &str, name: &mut String, owner: &str) {
        if !self.taken.insert(format!("{scope}.{name}")) {
            *name = disguised(name, owner);
        }
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field], proto2: bool) {
        let mut json_names = HashMap::new();
        for field in &*fields {
            *json_names.entry(field.json_name().to_owned()).or_insert(0) += 1;
        }
        let mut folded_names = HashSet::new();
        let mut pool_names = HashMap::new();
        for field in fields {
            // A JSON name that several fields have selects none of them.
            if json_names.get(field.json_name()) != Some(&1) {
                field.json_name = Some(disguised(&field.name, ""));
            }
            // A repeated name stays repeated, so that the library refuses it. A record would show
            // only one of the two values.
            let name = pool_names.entry(field.name.clone()).or_insert_with(|| {
                let mut name = field.name.clone();
                if proto2 || folded_names.insert(name.replace('_', "").to_ascii_lowercase()) {
                    self.claim(scope, &mut name, "");
                    return name;
                }
                disguised(&name, "")
            });
            field.name.clone_from(name);
        }
    }

    /// A record shows the values of a removed extension by their number.
    fn extend(&mut self, scope: &str, extensions: &mut Vec<Field>) {
        extensions.retain(|field| {
            let extendee = field.extendee().to_owned();
            let ranges = self.extension_ranges.get(&extendee);
            ranges.is_some_and(|ranges| ranges.iter().any(|range| contains(range, field)))
                && self.extensions.get(&(extendee, field.number)) == Some(&1)
                && self.taken.insert(format!("{scope}.{}", field.name))
        });
    }
}

fn contains(range: &Range, field: &Field) -> bool {
    (range.start..range.end).contains(&field.number)
}

/// The library reads options with the pool's own definitions, and panics if those give another type
/// to a standard option.
fn hide_standard_options(message: &mut Message) {
    message.fields.clear();
    message.oneofs.clear();
    for range in &mut message.extension_ranges {
        range.start = range.start.max(FIRST_CUSTOM_OPTION);
    }
}
