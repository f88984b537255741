//! Finds a classic group's subscribed topics by decoding its members' metadata.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::reader::Reader;

use super::ClassicGroup;

/// The topics that a group is subscribed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subscribed {
    /// The group subscribes to exactly these topics.
    To(BTreeSet<String>),
    /// The topics are unknown, so the group must be assumed to subscribe to every topic. Either a
    /// member's subscription cannot be decoded, or no protocol has been chosen yet.
    ToAny,
}

impl Subscribed {
    /// Whether the group is, or may be, subscribed to the topic.
    pub(crate) fn contains(&self, topic: &str) -> bool {
        match self {
            Self::To(topics) => topics.contains(topic),
            Self::ToAny => true,
        }
    }
}

impl ClassicGroup {
    /// The topics that the group subscribes to. Members that are not consumers subscribe to
    /// nothing.
    pub(crate) fn subscribed(&self) -> Subscribed {
        if !self.is_of_consumers() || self.members.is_empty() {
            return Subscribed::To(BTreeSet::new());
        }
        let topics = self.protocol.as_deref().and_then(|protocol| {
            let said: Vec<_> = self
                .members
                .iter()
                .map(|it| it.details.metadata(protocol))
                .collect();
            let mut all = BTreeSet::new();
            let mut previous = Vec::new();
            for subscription in &said {
                let own = decode_subscribed_topics(subscription)?;
                // Skip a topic list that equals the previous member's list, which is the common
                // case.
                if own != previous {
                    all.extend(own.iter().map(ToString::to_string));
                    previous = own;
                }
            }
            Some(all)
        });
        topics.map_or(Subscribed::ToAny, Subscribed::To)
    }
}

/// Decodes the topics of a subscription. This works for any version, because all versions start
/// with the fields of version 0.
fn decode_subscribed_topics(subscription: &[u8]) -> Option<Vec<Cow<'_, str>>> {
    let mut reader = Reader::new(subscription);
    reader.i16().ok().filter(|version| *version >= 0)?;
    let first = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
    Some(first.topics)
}
