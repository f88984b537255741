//! The types and extensions that a schema and its imports declare, and the rule that resolves a
//! name.

use std::collections::{HashMap, HashSet};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum DeclarationKind {
    Message,
    MapEntry,
    Enum,
    EnumWithAliases,
    Extension,
}

impl DeclarationKind {
    pub(super) const MESSAGES: &[Self] = &[Self::Message, Self::MapEntry];
    pub(super) const TYPES: &[Self] = &[
        Self::Message,
        Self::MapEntry,
        Self::Enum,
        Self::EnumWithAliases,
    ];
}

pub(super) struct Declared {
    /// The position of the file among those of the schema.
    pub(super) file: usize,
    /// The path within the file, as in `SourceCodeInfo`.
    pub(super) path: Vec<i32>,
    pub(super) kind: DeclarationKind,
}

#[derive(Default)]
pub(super) struct Names {
    /// By full name, with a leading dot.
    declared: HashMap<String, Declared>,
    /// For each file, the files whose declarations it may use.
    visible: Vec<HashSet<usize>>,
}

impl Names {
    pub(super) fn add_file(&mut self, visible: HashSet<usize>) {
        self.visible.push(visible);
    }

    /// Returns false if this replaces another type. An extension replaces nothing.
    pub(super) fn declare(&mut self, full_name: String, declared: Declared) -> bool {
        if declared.kind == DeclarationKind::Extension {
            self.declared.entry(full_name).or_insert(declared);
            return true;
        }
        let replaced = self.declared.insert(full_name, declared);
        replaced.is_none_or(|it| it.kind == DeclarationKind::Extension)
    }

    pub(super) fn get(&self, full_name: &str) -> Option<&Declared> {
        self.declared.get(full_name)
    }

    pub(super) fn sees(&self, file: usize, declared: &Declared) -> bool {
        self.visible[file].contains(&declared.file)
    }

    /// The innermost declaration that `file` imports. If there is none, the innermost one of any
    /// file, as in Confluent's registry.
    pub(super) fn resolve(
        &self,
        file: usize,
        scope: &str,
        name: &str,
        kinds: &[DeclarationKind],
    ) -> Option<(&String, &Declared)> {
        let find = |full_name: &str| {
            let found = self.declared.get_key_value(full_name);
            found.filter(|(_, declared)| kinds.contains(&declared.kind))
        };
        if name.starts_with('.') {
            return find(name);
        }
        let outer = scope.rmatch_indices('.').map(|(end, _)| &scope[..end]);
        let mut hidden = None;
        for scope in std::iter::once(scope).chain(outer) {
            let found = find(&format!("{scope}.{name}"));
            if found.is_some_and(|(_, declared)| self.sees(file, declared)) {
                return found;
            }
            hidden = hidden.or(found);
        }
        hidden
    }
}
