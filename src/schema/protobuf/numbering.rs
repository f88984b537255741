//! The message indexes of a record, on which clients disagree.
//!
//! A map and a group each declare a nested type without the keyword `message`. Some clients count
//! such a type among the nested messages and some do not, and a record does not say which client
//! wrote it.

use std::collections::HashSet;

use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::tree::{self, Type};
use super::{Protobuf, source};
use crate::Message;

#[derive(Clone, Copy)]
enum Numbering {
    /// Python, and Java if the text spells every type out as a message. ottla writes these indexes.
    Everything,
    /// JavaScript.
    WithoutMaps,
    /// Java otherwise.
    WithoutMapsAndGroups,
}

impl Numbering {
    const ALL: [Self; 3] = [
        Self::Everything,
        Self::WithoutMaps,
        Self::WithoutMapsAndGroups,
    ];

    fn find(self, file: &FileDescriptor, indexes: &[usize]) -> Option<MessageDescriptor> {
        let (first, rest) = indexes.split_first().unwrap_or((&0, &[]));
        let mut message = file.messages().nth(*first)?;
        for &index in rest {
            message = self.child(&message, index)?;
        }
        (!message.is_map_entry()).then_some(message)
    }

    fn child(self, outer: &MessageDescriptor, index: usize) -> Option<MessageDescriptor> {
        let groups: HashSet<_> = outer
            .fields()
            .filter(prost_reflect::FieldDescriptor::is_group)
            .filter_map(|field| Some(field.kind().as_message()?.name().to_owned()))
            .collect();
        let counts = |inner: &MessageDescriptor| match self {
            Self::Everything => true,
            Self::WithoutMaps => !inner.is_map_entry(),
            Self::WithoutMapsAndGroups => !inner.is_map_entry() && !groups.contains(inner.name()),
        };
        outer.child_messages().filter(counts).nth(index)
    }
}

/// The different messages that clients mean by these indexes. ottla's own meaning, if there is one,
/// comes first.
pub(super) fn candidates(file: &FileDescriptor, indexes: &[usize]) -> Vec<MessageDescriptor> {
    let mut messages = Vec::new();
    for numbering in Numbering::ALL {
        if let Some(message) = numbering.find(file, indexes)
            && !messages.contains(&message)
        {
            messages.push(message);
        }
    }
    messages
}

/// The indexes that ottla writes.
pub(super) fn indexes_of(message: &MessageDescriptor) -> Vec<usize> {
    // The path alternates between the number of a list and a position in that list.
    let positions = message.path().iter().skip(1).step_by(2);
    positions
        .map(|index| index.unsigned_abs() as usize)
        .collect()
}

/// A message, and its position among those beside it.
#[derive(PartialEq)]
pub(crate) struct Position<'a> {
    depth: usize,
    name: &'a str,
    in_descriptor: usize,
    /// Counts only what the canonical text declares with `message`, as Java does.
    in_text: usize,
}

struct Positions<'a> {
    spells_entries: bool,
    all: Vec<Position<'a>>,
}

impl<'a> Positions<'a> {
    fn add(&mut self, depth: usize, messages: &'a [tree::Message], fields: &[tree::Field]) {
        let groups: HashSet<_> = fields
            .iter()
            .filter(|field| field.kind() == Type::Group)
            .filter_map(|field| field.type_name.rsplit('.').next())
            .collect();
        let mut in_text = 0;
        for (in_descriptor, message) in messages.iter().enumerate() {
            if message.is_map_entry() {
                in_text += usize::from(self.spells_entries);
                continue;
            }
            let name = message.name.as_str();
            self.all.push(Position {
                depth,
                name,
                in_descriptor,
                in_text,
            });
            in_text += usize::from(!groups.contains(name));
            self.add(depth + 1, &message.messages, &message.fields);
        }
    }
}

impl Protobuf {
    /// Two schemas with equal positions give each message the same indexes, whichever client counts
    /// them.
    pub(crate) fn positions(&self, canonical: &str) -> Vec<Position<'_>> {
        let mut positions = Positions {
            spells_entries: source::spells_entries(canonical),
            all: Vec::new(),
        };
        positions.add(0, &self.indexed().messages, &[]);
        positions.all
    }

    pub(crate) fn doubt_about_indexes(&self, selected: &Message) -> Option<String> {
        let message = self.select(selected).ok()?;
        let indexes = indexes_of(&message);
        let other = Numbering::ALL
            .into_iter()
            .map(|numbering| numbering.find(&message.parent_file(), &indexes))
            .find(|found| found.as_ref() != Some(&message))?;
        let consequence = match other {
            Some(other) => format!("read these records as {}", other.full_name()),
            None => "fail to read these records".to_owned(),
        };
        Some(format!(
            "Java and JavaScript consumers may {consequence}, because clients disagree on the index of {}, which is nested after \
             a map or a group; use a top-level message",
            message.full_name()
        ))
    }
}
