//! The message indexes of a record, on which clients disagree.
//!
//! A map and a group each declare a nested type without the keyword `message`. Some clients count such a type among the nested
//! messages and some do not, and a record does not say which client wrote it.

use std::collections::HashSet;

use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::Protobuf;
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

/// The different messages that clients mean by these indexes. ottla's own meaning, if there is one, comes first.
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

impl Protobuf {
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
