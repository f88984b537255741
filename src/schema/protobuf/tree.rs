//! The syntax tree of a file. It has the wire format of `FileDescriptorProto`, but it keeps custom
//! options.
//!
//! After loading, every name of a type is a full name with a leading dot.

use prost::DecodeError;
use prost::bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost_reflect::prost_types::UninterpretedOption;
pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use crate::varint::read_unsigned;

#[derive(Clone, prost::Message)]
pub(super) struct File {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) package: String,
    #[prost(string, repeated, tag = "3")]
    pub(super) imports: Vec<String>,
    /// Positions in `imports`.
    #[prost(uint32, repeated, packed = "false", tag = "10")]
    pub(super) public_imports: Vec<u32>,
    #[prost(uint32, repeated, packed = "false", tag = "11")]
    pub(super) weak_imports: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    pub(super) messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub(super) enums: Vec<Enum>,
    #[prost(message, repeated, tag = "6")]
    pub(super) services: Vec<Service>,
    #[prost(message, repeated, tag = "7")]
    pub(super) extensions: Vec<Field>,
    #[prost(message, optional, tag = "8")]
    pub(super) options: Option<Options>,
    #[prost(string, optional, tag = "12")]
    pub(super) syntax: Option<String>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) fields: Vec<Field>,
    /// Includes the entry types of maps and the types of groups, at the positions that `protoc`
    /// gives them.
    #[prost(message, repeated, tag = "3")]
    pub(super) messages: Vec<Self>,
    #[prost(message, repeated, tag = "4")]
    pub(super) enums: Vec<Enum>,
    #[prost(message, repeated, tag = "5")]
    pub(super) extension_ranges: Vec<Range>,
    #[prost(message, repeated, tag = "6")]
    pub(super) extensions: Vec<Field>,
    #[prost(message, optional, tag = "7")]
    pub(super) options: Option<Options>,
    /// Includes a oneof for each `optional` field of proto3.
    #[prost(message, repeated, tag = "8")]
    pub(super) oneofs: Vec<Oneof>,
    #[prost(message, repeated, tag = "9")]
    pub(super) reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "10")]
    pub(super) reserved_names: Vec<String>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Field {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, optional, tag = "2")]
    pub(super) extendee: Option<String>,
    #[prost(int32, tag = "3")]
    pub(super) number: i32,
    #[prost(enumeration = "Label", optional, tag = "4")]
    pub(super) label: Option<i32>,
    #[prost(enumeration = "Type", optional, tag = "5")]
    pub(super) kind: Option<i32>,
    /// Empty for a scalar.
    #[prost(string, tag = "6")]
    pub(super) type_name: String,
    #[prost(string, optional, tag = "7")]
    pub(super) default_value: Option<String>,
    #[prost(message, optional, tag = "8")]
    pub(super) options: Option<Options>,
    #[prost(uint32, optional, tag = "9")]
    pub(super) oneof_index: Option<u32>,
    /// Always present after loading.
    #[prost(string, optional, tag = "10")]
    pub(super) json_name: Option<String>,
    #[prost(bool, tag = "17")]
    pub(super) proto3_optional: bool,
}

#[derive(Clone, prost::Message)]
pub(super) struct Oneof {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) options: Option<Options>,
}

/// The end is exclusive in a message, and inclusive in an enum. Only a range of extensions has
/// options.
#[derive(Clone, prost::Message)]
pub(super) struct Range {
    #[prost(int32, required, tag = "1")]
    pub(super) start: i32,
    #[prost(int32, required, tag = "2")]
    pub(super) end: i32,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<Options>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Enum {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) constants: Vec<Constant>,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<Options>,
    #[prost(message, repeated, tag = "4")]
    pub(super) reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "5")]
    pub(super) reserved_names: Vec<String>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Constant {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(int32, required, tag = "2")]
    pub(super) number: i32,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<Options>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Service {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) methods: Vec<Method>,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<Options>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Method {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) input: String,
    #[prost(string, tag = "3")]
    pub(super) output: String,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<Options>,
    #[prost(bool, tag = "5")]
    pub(super) streams_input: bool,
    #[prost(bool, tag = "6")]
    pub(super) streams_output: bool,
}

/// The options of any kind of declaration. Only those of the schema's own file are interpreted, not
/// those of its imports.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    /// The options as a descriptor has them.
    pub(super) encoded: Vec<u8>,
    /// The options of source text, until they are interpreted.
    pub(super) written: Vec<UninterpretedOption>,
    /// `name = value` for each option that matches its definition: the standard ones, then the
    /// custom ones, each by number.
    pub(super) defined: Vec<String>,
    /// `name = value` for the other options, by name. A descriptor cannot have them.
    pub(super) undefined: Vec<String>,
}

/// A standard option of the type `bool`.
#[derive(Clone, Copy)]
pub(super) struct Flag {
    name: &'static str,
    number: u32,
}

impl Flag {
    pub(super) const ALLOW_ALIAS: Self = Self::new("allow_alias", 2);
    pub(super) const MAP_ENTRY: Self = Self::new("map_entry", 7);
    pub(super) const PACKED: Self = Self::new("packed", 2);

    const fn new(name: &'static str, number: u32) -> Self {
        Self { name, number }
    }

    pub(super) fn get(self, options: Option<&Options>) -> Option<bool> {
        let options = options?;
        let written = options.written.iter().find_map(|option| {
            let is_flag = matches!(&option.name[..], [part] if part.name_part == self.name && !part.is_extension);
            option.identifier_value().parse().ok().filter(|_| is_flag)
        });
        let mut found = None;
        let mut rest = &options.encoded[..];
        while let Ok((number, wire_type)) = encoding::decode_key(&mut rest) {
            if number == self.number && wire_type == WireType::Varint {
                found = Some(read_unsigned(&mut rest).ok()? != 0);
            } else {
                encoding::skip_field(wire_type, number, &mut rest, DecodeContext::default())
                    .ok()?;
            }
        }
        found.or(written)
    }

    /// Options that consist of this flag.
    pub(super) fn alone(self, value: bool) -> Options {
        let mut options = Options::default();
        encoding::bool::encode(self.number, &value, &mut options.encoded);
        options
    }
}

impl prost::Message for Options {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.encoded);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        const UNINTERPRETED_OPTION: u32 = 999;
        if tag == UNINTERPRETED_OPTION {
            return encoding::message::merge_repeated(wire_type, &mut self.written, buf, ctx);
        }
        macro_rules! copy {
            ($kind:ident, $value:expr) => {{
                let mut value = $value;
                encoding::$kind::merge(wire_type, &mut value, buf, ctx)?;
                encoding::$kind::encode(tag, &value, &mut self.encoded);
            }};
        }
        match wire_type {
            WireType::Varint => copy!(uint64, 0),
            WireType::ThirtyTwoBit => copy!(fixed32, 0),
            WireType::SixtyFourBit => copy!(fixed64, 0),
            WireType::LengthDelimited => copy!(bytes, Vec::<u8>::new()),
            WireType::StartGroup | WireType::EndGroup => {
                encoding::skip_field(wire_type, tag, buf, ctx)?;
            }
        }
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.encoded.len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// `name = value` for each option, in the canonical order.
pub(super) fn assignments(options: Option<&Options>) -> Vec<String> {
    options.map_or_else(Vec::new, |all| [&all.defined[..], &all.undefined].concat())
}

impl File {
    pub(super) fn is_proto2(&self) -> bool {
        self.syntax() != "proto3"
    }

    /// What precedes the dot and the name in the full name of a top-level declaration.
    pub(super) fn scope(&self) -> String {
        if self.package.is_empty() {
            return String::new();
        }
        format!(".{}", self.package)
    }

    pub(super) fn public_import_names(&self) -> impl Iterator<Item = &String> {
        let positions = self.public_imports.iter();
        positions.filter_map(|&position| self.imports.get(position as usize))
    }

    /// The messages at all levels with their full names, each before those that it contains, and
    /// without the entry types of maps.
    pub(super) fn declared_messages(&self) -> Vec<(String, &Message)> {
        fn add<'a>(scope: &str, messages: &'a [Message], all: &mut Vec<(String, &'a Message)>) {
            for message in messages {
                let name = format!("{scope}.{}", message.name);
                if !message.is_map_entry() {
                    all.push((name.clone(), message));
                }
                add(&name, &message.messages, all);
            }
        }
        let mut all = Vec::new();
        add(&self.scope(), &self.messages, &mut all);
        all
    }
}

impl Message {
    /// A message that has the option but not the fields of an entry is an ordinary message.
    pub(super) fn is_map_entry(&self) -> bool {
        self.has_key_and_value() && self.has_map_entry_option()
    }

    pub(super) fn has_map_entry_option(&self) -> bool {
        Flag::MAP_ENTRY.get(self.options.as_ref()) == Some(true)
    }

    pub(super) fn has_key_and_value(&self) -> bool {
        let [key, value] = &self.fields[..] else {
            return false;
        };
        (&*key.name, key.number, key.label()) == ("key", 1, Label::Optional)
            && (&*value.name, value.number, value.label()) == ("value", 2, Label::Optional)
            && key.type_name.is_empty()
            && !matches!(key.kind(), Type::Double | Type::Float | Type::Bytes)
    }

    /// `map<K, V>`, for the entry type of a map.
    pub(super) fn map_type(&self) -> String {
        let types: Vec<_> = self.fields.iter().map(Field::type_text).collect();
        format!("map<{}>", types.join(", "))
    }
}

impl Field {
    /// The position of the field's oneof, unless that only stands for proto3's `optional`.
    pub(super) fn declared_oneof(&self) -> Option<usize> {
        let index = self.oneof_index.filter(|_| !self.proto3_optional)?;
        Some(index as usize)
    }

    /// The label as it is written, which may be empty.
    pub(super) fn label_text(&self, proto2: bool) -> &'static str {
        match self.label() {
            Label::Repeated => "repeated",
            Label::Required => "required",
            Label::Optional if self.proto3_optional || (proto2 && self.oneof_index.is_none()) => {
                "optional"
            }
            Label::Optional => "",
        }
    }

    /// The name of a scalar type, or the full name of another type.
    pub(super) fn type_text(&self) -> String {
        if !self.type_name.is_empty() {
            return self.type_name.clone();
        }
        let constant = self.kind().as_str_name();
        constant.trim_start_matches("TYPE_").to_ascii_lowercase()
    }
}

/// The JSON name that a field has unless it sets one.
pub(super) fn camel_case(name: &str) -> String {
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
