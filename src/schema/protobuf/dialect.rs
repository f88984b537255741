//! Rewrites source text that Confluent's parser, Square's Wire, accepts and that `protox-parse`
//! would reject.
//!
//! A name with a hyphen or a leading digit is masked as an identifier, and is unmasked in the
//! syntax tree. Lines keep their numbers.

use super::source::{is_blank, is_in_name, token};
use super::tree::{File, Type};
use super::walk::{Node, change};

/// Stands for a hyphen, for nothing or for itself, depending on the next letter.
const MASK: &str = "Mask0x2D";
/// A list that is the whole value of an option becomes the value of a field with this name.
pub(super) const LIST: &str = "Mask0x2Dlist";

#[derive(Clone, Copy, Default, PartialEq)]
enum Context {
    #[default]
    Names,
    /// After an equals sign.
    Value,
    /// Within so many braces and brackets of an option's value.
    Nested(usize),
    Reserved,
    Extensions,
}

#[derive(Default)]
struct Adapter<'a> {
    out: String,
    context: Context,
    /// The last three tokens, in their order.
    previous: [&'a str; 3],
    tokens: usize,
    is_proto3: bool,
    /// Whether the current statement declares a field of the type `bytes`.
    declares_bytes: bool,
}

pub(super) fn adapt(text: &str) -> String {
    let mut adapter = Adapter::default();
    let mut rest = text;
    while let Some(mut token) = token(rest).filter(|token| !token.is_empty()) {
        if adapter.context == Context::Names && token.starts_with(is_in_name) {
            token = &rest[..rest.find(|c| !is_in_name(c)).unwrap_or(rest.len())];
        }
        if !is_blank(token) && adapter.is_bare_default(token) {
            token = rest[..rest.find([',', ']', '\n']).unwrap_or(rest.len())]
                .trim_end_matches([' ', '\r']);
        }
        if is_blank(token) {
            adapter.out.push_str(token);
        } else {
            adapter.add(token);
        }
        rest = &rest[token.len()..];
    }
    adapter.out + rest
}

impl<'a> Adapter<'a> {
    fn add(&mut self, token: &'a str) {
        match self.replacement(token) {
            Some(text) => self.out.push_str(&text),
            None => self.out.push_str(token),
        }
        self.is_proto3 |= self.tokens == 2 && matches!(token, "\"proto3\"" | "'proto3'");
        let [earliest, earlier, last] = self.previous;
        let names_bytes = token == "=" && earlier == "bytes" && earliest != ".";
        let ends_statement = token == ";" && !matches!(self.context, Context::Nested(_));
        self.declares_bytes = names_bytes || (self.declares_bytes && !ends_statement);
        self.context = self.context_after(token);
        self.previous = [earlier, last, token];
        self.tokens += 1;
    }

    /// Wire prints the default of a `bytes` field without quotes, even if it is empty.
    fn is_bare_default(&self, token: &str) -> bool {
        let is_default = matches!(self.previous, ["[" | ",", "default", "="]);
        self.declares_bytes && is_default && !token.starts_with(['"', '\''])
    }

    fn replacement(&self, token: &str) -> Option<String> {
        let [_, earlier, last] = self.previous;
        match (self.context, token) {
            _ if self.is_bare_default(token) => Some(quote_bytes(token)),
            // Wire does not escape this character.
            _ if token.starts_with('"') && token.contains('\0') => {
                Some(token.replace('\0', r"\000"))
            }
            // Only proto2 has defaults, so this becomes an option without a definition.
            (Context::Names, "default") if self.is_proto3 && matches!(last, "[" | ",") => {
                Some(format!("{MASK}e{token}"))
            }
            (Context::Names, _) if token.starts_with(is_in_name) => Some(mask(token)),
            (Context::Value, "[") if last == "=" => Some(format!("{{{LIST}:[")),
            // The parser accepts a minus sign before a name only in a default. This number rounds
            // to infinity.
            (Context::Value, "inf") if last == "-" => Some("1e999".to_owned()),
            (Context::Nested(1), "]") => Some("]}".to_owned()),
            // The parser reads options only after a range that has both of its ends.
            (Context::Extensions, "[") if matches!(earlier, "extensions" | ",") => {
                Some(format!(" to {last}["))
            }
            (Context::Reserved, _) if token.starts_with(['"', '\'']) => {
                let name = &token[1..token.len() - 1];
                // The parser wants a reserved name to begin with a letter.
                let is_name = !name.is_empty() && name.chars().all(is_in_name);
                is_name.then(|| match mask(name) {
                    masked if masked.starts_with('_') => format!("\"{MASK}e{masked}\""),
                    masked => format!("\"{masked}\""),
                })
            }
            _ => None,
        }
    }

    fn context_after(&self, token: &str) -> Context {
        let last = self.previous[2];
        let starts_statement = matches!(last, ";" | "{" | "}");
        match (self.context, token) {
            (Context::Nested(depth), "{" | "[") => Context::Nested(depth + 1),
            (Context::Nested(1), "}" | "]") => Context::Names,
            (Context::Nested(depth), "}" | "]") => Context::Nested(depth - 1),
            (Context::Nested(_), _) => self.context,
            (Context::Value, "{" | "[") if last == "=" => Context::Nested(1),
            (Context::Value, "," | "]" | "{") | (_, ";" | "[") => Context::Names,
            (_, "=") => Context::Value,
            (Context::Names, "reserved") if starts_statement => Context::Reserved,
            (Context::Names, "extensions") if starts_statement => Context::Extensions,
            _ => self.context,
        }
    }
}

/// Wire has one character for each byte. In a default that comes from a descriptor, the escapes are
/// still there.
fn quote_bytes(bare: &str) -> String {
    let mut quoted = String::from('"');
    for c in bare.chars() {
        match u8::try_from(c) {
            Ok(byte) if byte != b'\\' && !quoted.ends_with('\\') => {
                quoted.extend(byte.escape_ascii().map(char::from));
            }
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}

fn mask(name: &str) -> String {
    let mut masked = String::new();
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        masked.extend([MASK, "e"]);
    }
    if !name.contains('-') && !name.contains(MASK) {
        return masked + name;
    }
    let escaped = name.replace(MASK, &format!("{MASK}m"));
    masked + &escaped.replace('-', &format!("{MASK}h"))
}

pub(super) fn unmask(text: &mut String) {
    if text.contains(MASK) {
        for (letter, meaning) in [('h', "-"), ('e', ""), ('m', MASK)] {
            *text = text.replace(&format!("{MASK}{letter}"), meaning);
        }
    }
}

pub(super) fn unmask_names(file: &mut File) {
    change(file, &mut |_, mut node| {
        if let Some(name) = node.name() {
            unmask(name);
        }
        for option in node.options().iter_mut().flat_map(|it| &mut it.written) {
            for part in &mut option.name {
                unmask(&mut part.name_part);
            }
        }
        match node {
            Node::File(file) => unmask(&mut file.package),
            Node::Message(message) => message.reserved_names.iter_mut().for_each(unmask),
            Node::Enum(item) => item.reserved_names.iter_mut().for_each(unmask),
            Node::Field(field) | Node::Extension(field) => {
                unmask(&mut field.type_name);
                field.extendee.iter_mut().for_each(unmask);
                if field.kind() == Type::Group {
                    field.name = field.type_name.to_ascii_lowercase();
                }
            }
            Node::Method(method) => {
                unmask(&mut method.input);
                unmask(&mut method.output);
            }
            Node::Oneof(_) | Node::ExtensionRange(_) | Node::Constant(_) | Node::Service(_) => {}
        }
    });
}
