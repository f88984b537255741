//! Resolves the names of types in a file against the files that were added before it.
//!
//! A *flaw* keeps clients from compiling a schema, but does not keep the registry from comparing
//! it. Another registry may have stored such a schema, so a flaw only prevents a new registration.

use std::collections::{HashMap, HashSet};

use super::names::{DeclarationKind, Declared, Names};
use super::tree::{Enum, Field, File, Flag, Message, Type, camel_case};
use super::walk::{Fault, Node, Place, change, walk};

/// The number of paths through public imports. A compiler may follow each of them, and there can be
/// exponentially many.
const PUBLIC_PATHS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Linker {
    files: Vec<File>,
    names: Names,
    /// By the name of each file: the file itself, and the file at the end of each path through its
    /// public imports.
    exports: HashMap<String, Vec<usize>>,
}

pub(super) struct Linked {
    /// The position of the file among those of the schema.
    pub(super) index: usize,
    pub(super) flaw: Option<Fault>,
}

impl Linker {
    pub(super) fn has(&self, name: &str) -> bool {
        self.exports.contains_key(name)
    }

    pub(super) fn finish(self) -> (Vec<File>, Names) {
        (self.files, self.names)
    }

    /// The qualified names of types that `file` uses, and that neither it nor an earlier file
    /// declares under that name.
    pub(super) fn unknown_types(&self, file: &mut File) -> Vec<String> {
        let mut own = HashSet::new();
        let mut used = Vec::new();
        change(file, &mut |place, node| match node {
            Node::Message(it) => _ = own.insert(place.full_name(&it.name)),
            Node::Enum(it) => _ = own.insert(place.full_name(&it.name)),
            Node::Field(it) => used.push(it.type_name.clone()),
            Node::Extension(it) => used.extend([it.type_name.clone(), it.extendee().to_owned()]),
            Node::Method(it) => used.extend([it.input.clone(), it.output.clone()]),
            _ => {}
        });
        used.iter()
            .filter(|name| name.contains('.'))
            .map(|name| format!(".{}", name.trim_start_matches('.')))
            .filter(|name| !own.contains(name) && self.names.get(name).is_none())
            .collect()
    }

    pub(super) fn add(&mut self, mut file: File) -> Result<Linked, Fault> {
        let index = self.files.len();
        let exports = self.exports_of(&file)?;
        let imported = file.imports.iter().filter_map(|it| self.exports.get(it));
        let visible = imported.flatten().copied().chain([index]).collect();
        self.names.add_file(visible);
        let flaw = self.declare(&mut file);
        let mut resolver = Resolver {
            linker: self,
            missing_import: file.imports.iter().find(|it| !self.has(it)).cloned(),
            extensions: HashSet::new(),
            flaw,
        };
        walk(&mut file, &mut |place, node| resolver.visit(place, node))?;
        let flaw = resolver.flaw;
        self.exports.insert(file.name.clone(), exports);
        self.files.push(file);
        Ok(Linked { index, flaw })
    }

    fn exports_of(&self, file: &File) -> Result<Vec<usize>, Fault> {
        let mut exports = vec![self.files.len()];
        for &position in &file.public_imports {
            let fault = |reason| Fault {
                path: vec![3, position.cast_signed()],
                reason,
            };
            let name = &file.imports[position as usize];
            let stands_for_import = file.messages.is_empty() && exports.len() == 1;
            match self.exports.get(name) {
                Some(further) => exports.extend(further),
                None if stands_for_import => return Err(fault(not_referenced(name))),
                None => {}
            }
            if exports.len() > PUBLIC_PATHS_MAX {
                return Err(fault(format!(
                    "the schema exceeds the limit of {PUBLIC_PATHS_MAX} public imports"
                )));
            }
        }
        Ok(exports)
    }

    /// Returns the first flaw.
    fn declare(&mut self, file: &mut File) -> Option<Fault> {
        let mut flaw = None;
        change(file, &mut |place, node| {
            let (name, kind) = match node {
                Node::Message(it) if it.is_map_entry() => (&it.name, DeclarationKind::MapEntry),
                Node::Message(it) => (&it.name, DeclarationKind::Message),
                Node::Enum(it) if Flag::ALLOW_ALIAS.get(it.options.as_ref()) == Some(true) => {
                    (&it.name, DeclarationKind::EnumWithAliases)
                }
                Node::Enum(it) => (&it.name, DeclarationKind::Enum),
                Node::Extension(it) => (&it.name, DeclarationKind::Extension),
                _ => return,
            };
            let declared = Declared {
                file: self.files.len(),
                path: place.path.clone(),
                kind,
            };
            if !self.names.declare(place.full_name(name), declared) && flaw.is_none() {
                let reason = format!("name '{}' is defined twice", &place.full_name(name)[1..]);
                flaw = Some(place.fault(&[1], reason));
            }
        });
        flaw
    }
}

fn not_referenced(import: &str) -> String {
    format!("the import {import:?} is not among the schema's references")
}

struct Resolver<'a> {
    linker: &'a Linker,
    missing_import: Option<String>,
    /// Each extended message with the number of the extension.
    extensions: HashSet<(String, i32)>,
    flaw: Option<Fault>,
}

impl Resolver<'_> {
    fn visit(&mut self, place: &Place, node: Node<'_>) -> Result<(), Fault> {
        match node {
            Node::Message(message) => {
                name_synthetic_oneofs(message);
                if self.flaw.is_none() {
                    self.flaw = message_flaw(place, message);
                }
            }
            Node::Enum(item) if self.flaw.is_none() => self.flaw = enum_flaw(place, item),
            Node::Field(field) => self.field(place, field)?,
            Node::Extension(field) => {
                let extendee = field.extendee.get_or_insert_default();
                self.resolve(place, 2, extendee, DeclarationKind::MESSAGES)?;
                if !self.extensions.insert((extendee.clone(), field.number)) && self.flaw.is_none()
                {
                    let reason = "another extension of this message has the same number";
                    self.flaw = Some(place.fault(&[], reason.to_owned()));
                }
                self.field(place, field)?;
            }
            Node::Method(method) => {
                self.resolve(place, 2, &mut method.input, DeclarationKind::MESSAGES)?;
                self.resolve(place, 3, &mut method.output, DeclarationKind::MESSAGES)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn field(&mut self, place: &Place, field: &mut Field) -> Result<(), Fault> {
        if field.json_name.is_none() {
            field.json_name = Some(camel_case(&field.name));
        }
        if field.type_name.is_empty() {
            return Ok(());
        }
        match self.resolve(place, 6, &mut field.type_name, DeclarationKind::TYPES)? {
            Some(DeclarationKind::Enum | DeclarationKind::EnumWithAliases) => {
                field.set_kind(Type::Enum);
            }
            Some(DeclarationKind::MapEntry) if field.kind() == Type::Group => {
                return Err(place.fault(&[], "a group cannot be a map entry".to_owned()));
            }
            _ if field.kind() == Type::Group => {}
            _ => field.set_kind(Type::Message),
        }
        Ok(())
    }

    /// Replaces `name`, which is the part `tag` of the declaration, with the full name. A type that
    /// a missing import may declare keeps its name, and has no kind.
    fn resolve(
        &mut self,
        place: &Place,
        tag: i32,
        name: &mut String,
        kinds: &[DeclarationKind],
    ) -> Result<Option<DeclarationKind>, Fault> {
        let Linker { files, names, .. } = self.linker;
        let Some((full_name, declared)) = names.resolve(files.len(), &place.scope, name, kinds)
        else {
            let reason = format!("name '{name}' is not defined");
            let Some(import) = &self.missing_import else {
                return Err(place.fault(&[tag], reason));
            };
            self.flaw.get_or_insert_with(|| {
                place.fault(&[tag], format!("{reason}, and {}", not_referenced(import)))
            });
            return Ok(None);
        };
        if !names.sees(files.len(), declared) && self.flaw.is_none() {
            let file = &files[declared.file].name;
            let reason = format!("name '{name}' is defined in {file:?}; import that file");
            self.flaw = Some(place.fault(&[tag], reason));
        }
        name.clone_from(full_name);
        Ok(Some(declared.kind))
    }
}

/// Renames the oneofs of `optional` fields as `protoc` does. The parser would name that of `id`
/// like a field `_id`.
fn name_synthetic_oneofs(message: &mut Message) {
    const ATTEMPTS_MAX: usize = 10;
    let synthetic = message.fields.iter().filter(|it| it.proto3_optional);
    let synthetic: HashSet<_> = synthetic.filter_map(|it| it.oneof_index).collect();
    if synthetic.is_empty() {
        return;
    }
    let mut taken: HashSet<_> = message.fields.iter().map(|it| it.name.clone()).collect();
    for (index, oneof) in (0..).zip(&mut message.oneofs) {
        for _ in 0..ATTEMPTS_MAX {
            if taken.insert(oneof.name.clone()) || !synthetic.contains(&index) {
                break;
            }
            oneof.name.insert(0, 'X');
        }
    }
}

fn enum_flaw(place: &Place, item: &Enum) -> Option<Fault> {
    if item.constants.is_empty() {
        return Some(place.fault(&[], "an enum must have at least one constant".to_owned()));
    }
    let mut names = HashSet::new();
    let (index, repeated) = (0..)
        .zip(&item.constants)
        .find(|&(_, it)| !names.insert(&it.name))?;
    let reason = format!("name '{}' is defined twice", repeated.name);
    Some(place.fault(&[2, index], reason))
}

fn message_flaw(place: &Place, message: &Message) -> Option<Fault> {
    if message.has_map_entry_option() && !message.has_key_and_value() {
        let reason = "a map entry must have exactly the fields key = 1 and value = 2";
        return Some(place.fault(&[], reason.to_owned()));
    }
    let mut numbers = HashSet::new();
    let mut names = HashSet::new();
    (0..).zip(&message.fields).find_map(|(index, field)| {
        let reason = if !numbers.insert(field.number) {
            format!("field number '{}' is already used", field.number)
        } else if !names.insert(&field.name) {
            format!("name '{}' is defined twice", field.name)
        } else {
            return None;
        };
        Some(place.fault(&[2, index], reason))
    })
}
