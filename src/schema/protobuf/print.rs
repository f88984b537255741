//! Prints a syntax tree as canonical source text.
//!
//! Records select their message by position, so every message keeps its position. Among nested
//! messages, the entry type of a map takes a position too, but Java counts it only if the text
//! spells it out.

use std::collections::{HashMap, HashSet};

use super::literal::{check_size, default_literal, quoted};
use super::tree::{
    Enum, Field, File, Label, Message, Options, Range, Service, Type, assignments, camel_case,
};
use crate::SchemaError;

type Printed = Result<(), String>;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    /// Maps are `map` fields, which is the only form that Protobuf compilers accept.
    Usual,
    /// An entry type that precedes a declared message is spelled out, so that Java counts it.
    SpelledEntries,
    /// Sorted, with the maps after the nested messages. A Java client that normalizes counts no
    /// entry types.
    Normalized,
}

pub(super) fn print(file: &File, style: Style) -> Result<String, SchemaError> {
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
        proto2: file.is_proto2(),
        style,
    };
    printer
        .file(file)
        .map_err(|reason| SchemaError::whole(&reason))?;
    Ok(printer.out)
}

/// The messages that a file or a message declares directly.
struct Scope<'a> {
    name: String,
    by_name: HashMap<&'a str, &'a Message>,
    entry_names: HashSet<&'a str>,
    /// By the name of its type, each extension that is a group. It is printed at the position of
    /// that type.
    extension_groups: HashMap<&'a str, &'a Field>,
}

impl<'a> Scope<'a> {
    fn new(name: String, messages: &'a [Message], extensions: &'a [Field]) -> Self {
        let entries = messages.iter().filter(|it| it.is_map_entry());
        let mut scope = Self {
            name,
            by_name: messages.iter().map(|it| (&*it.name, it)).collect(),
            entry_names: entries.map(|it| &*it.name).collect(),
            extension_groups: HashMap::new(),
        };
        for field in extensions {
            if let Some(group) = scope.group(field) {
                scope.extension_groups.insert(&group.name, field);
            }
        }
        scope
    }

    fn type_of(&self, field: &Field) -> Option<&'a Message> {
        let name = field
            .type_name
            .strip_prefix(&self.name)?
            .strip_prefix('.')?;
        self.by_name.get(name).copied()
    }

    /// The field's type, if it is the one that the `map` syntax would declare.
    fn entry(&self, field: &Field) -> Option<&'a Message> {
        self.type_of(field).filter(|entry| {
            field.label() == Label::Repeated
                && entry.name == camel_case(&format!("_{}_entry", field.name))
                && self.entry_names.contains(&*entry.name)
        })
    }

    /// The field's type, if it is the one that the `group` syntax would declare.
    fn group(&self, field: &Field) -> Option<&'a Message> {
        self.type_of(field)
            .filter(|it| field.kind() == Type::Group && it.name.to_ascii_lowercase() == field.name)
    }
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

    fn open(&mut self, heading: &str) -> Printed {
        if self.depth == 0 {
            self.line("")?;
        }
        self.line(&format!("{heading} {{"))?;
        self.depth += 1;
        Ok(())
    }

    fn close(&mut self) -> Printed {
        self.depth -= 1;
        self.line("}")
    }

    fn options(&mut self, options: Option<&Options>) -> Printed {
        assignments(options)
            .iter()
            .try_for_each(|option| self.line(&format!("option {option};")))
    }

    fn file(&mut self, file: &File) -> Printed {
        self.line(&format!(
            "syntax = \"proto{}\";",
            if self.proto2 { 2 } else { 3 }
        ))?;
        if !file.package.is_empty() {
            self.line(&format!("package {};", file.package))?;
        }
        if !file.imports.is_empty() {
            self.line("")?;
        }
        let weak = file.weak_imports.iter().map(|&index| (index, "weak "));
        let public = file.public_imports.iter().map(|&index| (index, "public "));
        let kinds: HashMap<_, _> = weak.chain(public).collect();
        let mut imports = (0..).zip(&file.imports).map(|(index, path)| {
            let kind = kinds.get(&index).unwrap_or(&"");
            format!("import {kind}{};", quoted(path))
        });
        if self.style == Style::Normalized {
            self.sorted_lines(imports.collect())?;
        } else {
            imports.try_for_each(|import| self.line(&import))?;
        }
        self.options(file.options.as_ref())?;
        let scope = Scope::new(file.scope(), &file.messages, &file.extensions);
        for message in &file.messages {
            self.message(&scope, message)?;
        }
        self.enums_and_extensions(&scope, &file.enums, &file.extensions)?;
        file.services.iter().try_for_each(|it| self.service(it))
    }

    fn enums_and_extensions(
        &mut self,
        scope: &Scope<'_>,
        enums: &[Enum],
        extensions: &[Field],
    ) -> Printed {
        enums.iter().try_for_each(|item| self.enumeration(item))?;
        extensions
            .iter()
            .filter(|field| scope.group(field).is_none())
            .try_for_each(|field| self.extension(scope, field))
    }

    fn message(&mut self, outer: &Scope<'_>, message: &Message) -> Printed {
        if let Some(field) = outer.extension_groups.get(&*message.name) {
            return self.extension(outer, field);
        }
        self.open(&format!("message {}", message.name))?;
        self.body(outer, message)
    }

    /// Prints what follows the opening brace of a message or a group.
    fn body(&mut self, outer: &Scope<'_>, message: &Message) -> Printed {
        self.options(message.options.as_ref())?;
        self.sorted_lines(ranges_and_reserved_names(message))?;
        let name = format!("{}.{}", outer.name, message.name);
        let scope = &Scope::new(name, &message.messages, &message.extensions);
        let mut hidden = self.hidden_entries(scope, message);
        let groups = message.fields.iter().filter_map(|field| scope.group(field));
        hidden.extend(groups.map(|group| &*group.name));
        let hidden_type = |field: &Field| {
            let inner = scope.entry(field).or_else(|| scope.group(field));
            inner.filter(|inner| hidden.contains(&*inner.name))
        };
        let spelled = |inner: &&Message| !hidden.contains(&*inner.name);
        let moves_maps = self.style == Style::Normalized;
        let mut nested = message
            .messages
            .iter()
            .filter(|inner| !moves_maps || spelled(inner));
        let fields = self.in_order(&message.fields);
        let mut oneofs = vec![Vec::new(); message.oneofs.len()];
        for &field in &fields {
            if let Some(index) = field.declared_oneof() {
                oneofs[index].push(field);
            }
        }
        for field in fields {
            let members = match field.declared_oneof() {
                Some(index) => std::mem::take(&mut oneofs[index]),
                None => vec![field],
            };
            // A map or a group declares its type, so the messages before that type come first.
            for _ in members.iter().filter(|it| hidden_type(it).is_some()) {
                nested
                    .by_ref()
                    .take_while(spelled)
                    .try_for_each(|inner| self.message(scope, inner))?;
            }
            match field.declared_oneof() {
                None => self.field(scope, field, hidden_type(field))?,
                Some(_) if members.is_empty() => {}
                Some(index) => {
                    let oneof = &message.oneofs[index];
                    self.open(&format!("oneof {}", oneof.name))?;
                    self.options(oneof.options.as_ref())?;
                    for member in members {
                        self.field(scope, member, scope.group(member))?;
                    }
                    self.close()?;
                }
            }
        }
        nested.try_for_each(|inner| self.message(scope, inner))?;
        self.enums_and_extensions(scope, &message.enums, &message.extensions)?;
        self.close()
    }

    /// The entry types that are printed as `map` fields.
    fn hidden_entries<'a>(&self, scope: &Scope<'a>, message: &Message) -> HashSet<&'a str> {
        let entries = message.fields.iter().filter_map(|field| scope.entry(field));
        let entries: HashSet<_> = entries.map(|entry| &*entry.name).collect();
        if self.style != Style::SpelledEntries {
            return entries;
        }
        let nested = message.messages.iter().rev();
        nested
            .map_while(|inner| entries.get(&*inner.name).copied())
            .collect()
    }

    fn in_order<'a>(&self, fields: &'a [Field]) -> Vec<&'a Field> {
        let order = self.order(fields.iter().map(|field| field.number).collect());
        order.into_iter().map(|index| &fields[index]).collect()
    }

    /// The positions of the items that have these numbers, in the order in which they are printed.
    fn order(&self, numbers: Vec<i32>) -> Vec<usize> {
        let mut numbered: Vec<_> = numbers.into_iter().zip(0..).collect();
        if self.style == Style::Normalized {
            numbered.sort_unstable();
        }
        numbered.into_iter().map(|(_, index)| index).collect()
    }

    fn extension(&mut self, scope: &Scope<'_>, field: &Field) -> Printed {
        self.open(&format!("extend {}", field.extendee()))?;
        self.field(scope, field, scope.group(field))?;
        self.close()
    }

    /// `declared` is the type that the field declares as a map or as a group.
    fn field(&mut self, scope: &Scope<'_>, field: &Field, declared: Option<&Message>) -> Printed {
        let is_group = field.kind() == Type::Group;
        let label = field.label_text(self.proto2);
        let start = match declared {
            Some(group) if is_group => format!("{label} group {}", group.name),
            None if is_group => {
                return Err(format!(
                    "the group {} must have a type of the same name beside it",
                    field.name
                ));
            }
            Some(entry) => format!("{} {}", entry.map_type(), field.name),
            None => format!("{label} {} {}", field.type_text(), field.name),
        };
        let mut options = assignments(field.options.as_ref());
        if let Some(default) = default_literal(field) {
            options.push(format!("default = {default}"));
        }
        if field.json_name() != camel_case(&field.name) {
            options.push(format!("json_name = {}", quoted(field.json_name())));
        }
        let heading = format!(
            "{} = {}{}",
            start.trim_start(),
            field.number,
            bracketed(&options)
        );
        match declared {
            Some(group) if is_group => {
                self.open(&heading)?;
                self.body(scope, group)
            }
            _ => self.line(&format!("{heading};")),
        }
    }

    fn enumeration(&mut self, item: &Enum) -> Printed {
        self.open(&format!("enum {}", item.name))?;
        self.options(item.options.as_ref())?;
        let ranges = item.reserved_ranges.iter();
        let ranges = ranges.map(|it| format!("reserved {};", range(it.start, it.end)));
        let names = item.reserved_names.iter().map(|it| reserved_name(it));
        self.sorted_lines(ranges.chain(names).collect())?;
        let mut numbers: Vec<_> = item.constants.iter().map(|it| it.number).collect();
        // The first constant is the default, so it stays first.
        if let Some(first) = numbers.first_mut() {
            *first = i32::MIN;
        }
        for index in self.order(numbers) {
            let constant = &item.constants[index];
            let options = bracketed(&assignments(constant.options.as_ref()));
            self.line(&format!(
                "{} = {}{options};",
                constant.name, constant.number
            ))?;
        }
        self.close()
    }

    fn service(&mut self, service: &Service) -> Printed {
        let side = |stream, name: &str| format!("({}{name})", if stream { "stream " } else { "" });
        self.open(&format!("service {}", service.name))?;
        self.options(service.options.as_ref())?;
        for method in &service.methods {
            let input = side(method.streams_input, &method.input);
            let output = side(method.streams_output, &method.output);
            self.open(&format!("rpc {}{input} returns {output}", method.name))?;
            self.options(method.options.as_ref())?;
            self.close()?;
        }
        self.close()
    }
}

fn ranges_and_reserved_names(message: &Message) -> Vec<String> {
    let mut lines: Vec<_> = message
        .reserved_names
        .iter()
        .map(|it| reserved_name(it))
        .collect();
    for it in &message.reserved_ranges {
        lines.push(format!("reserved {};", field_range(it)));
    }
    for it in &message.extension_ranges {
        let numbers = field_range(it);
        let options = bracketed(&assignments(it.options.as_ref()));
        lines.push(format!("extensions {numbers}{options};"));
    }
    lines
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() {
        return String::new();
    }
    format!(" [{}]", options.join(", "))
}

fn field_range(numbers: &Range) -> String {
    // This is the end of `max` in a message set. The parser accepts no field number that is so
    // large.
    if numbers.end == i32::MAX {
        return format!("{} to max", numbers.start);
    }
    range(numbers.start, numbers.end.saturating_sub(1))
}

fn range(first: i32, last: i32) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first} to {last}")
    }
}

fn reserved_name(name: &str) -> String {
    format!("reserved {};", quoted(name))
}
