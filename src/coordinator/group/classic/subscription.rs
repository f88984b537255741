//! What the members of a group of consumers say that they read.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::reader::Reader;

use super::ClassicGroup;

/// The topics that a group is subscribed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subscribed {
    /// To these.
    To(BTreeSet<String>),
    /// Nobody can tell, so it may be to any: a consumer says what no consumer of Kafka's says, or the members have no
    /// protocol yet.
    ToAny,
}

impl Subscribed {
    /// Whether the topic is, or may be, one of them.
    pub fn contains(&self, topic: &str) -> bool {
        match self {
            Self::To(topics) => topics.contains(topic),
            Self::ToAny => true,
        }
    }
}

impl ClassicGroup {
    /// What the group is subscribed to. Members that are no consumers are subscribed to nothing.
    pub fn subscribed(&self) -> Subscribed {
        if !self.is_of_consumers() || self.members.is_empty() {
            return Subscribed::To(BTreeSet::new());
        }
        let topics = self.protocol.as_deref().and_then(|protocol| {
            let said: Vec<_> = self
                .members
                .iter()
                .map(|it| it.known.metadata(protocol))
                .collect();
            let mut all = BTreeSet::new();
            let mut previous = Vec::new();
            for subscription in &said {
                let own = topics(subscription)?;
                // Most members name the same topics as their neighbour.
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

/// The topics of a subscription of any version: each begins as the first does.
fn topics(subscription: &[u8]) -> Option<Vec<Cow<'_, str>>> {
    let mut reader = Reader::new(subscription);
    reader.i16().ok().filter(|version| *version >= 0)?;
    let first = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
    Some(first.topics)
}
