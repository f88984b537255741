//! Determines whether ottla's schema registry manages the topic `_schemas`, and which ACLs apply to
//! a schema subject (decision 0050). Pure: it uses no I/O and no clock.

use crate::acl::{Acl, ResourceType};
use crate::{MetadataImage, Overrides};

/// The topic that holds the registry's state.
pub const TOPIC: &str = "_schemas";
/// The topic setting that puts [`TOPIC`] under the control of ottla's registry.
pub const MANAGED: &str = "schema.registry.managed";
/// The settings that the `_schemas` topic gets when ottla's schema registry creates the topic or
/// takes over an existing topic.
pub const TOPIC_SETTINGS: [(&str, &str); 5] = [
    (MANAGED, "true"),
    ("cleanup.policy", "compact"),
    ("delete.protection", "true"),
    ("flush.on.ack", "true"),
    ("unclean.leader.election.enable", "false"),
];
/// Kafka has no ACL resource type for schema subjects, so ACLs treat a subject as a topic whose
/// name has this prefix. The prefix is illegal in real topic names.
pub const ACL_PREFIX: &str = "@subject:";

/// Returns the resource name under which ACLs refer to a schema registry subject.
pub fn acl_name(subject: &str) -> String {
    format!("{ACL_PREFIX}{subject}")
}

/// Whether an ACL applies only to schema registry subjects. ACLs name a subject as a topic that
/// starts with `ACL_PREFIX`.
pub fn is_about_subjects(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Topic && acl.name.starts_with(ACL_PREFIX)
}

/// Maps the ACL resource name of a schema subject to its topic: `@subject:orders-key` and
/// `@subject:orders-value` both give `orders`. The topic's ACLs apply to these two subjects too.
pub fn topic_of_subject(resource: &str) -> Option<&str> {
    let subject = resource.strip_prefix(ACL_PREFIX)?;
    subject
        .strip_suffix("-value")
        .or_else(|| subject.strip_suffix("-key"))
}

/// Whether a topic with this name and these settings belongs to ottla's registry.
pub fn is_managed(name: &str, settings: &Overrides) -> bool {
    name == TOPIC && settings.get(MANAGED).is_some_and(|it| it == "true")
}

impl MetadataImage {
    /// Whether the topic `name` belongs to ottla's built-in schema registry. Clients must not write
    /// to that topic.
    pub fn is_registry_topic(&self, name: &str) -> bool {
        let settings = || self.topic_overrides(self.topics().by_name(name)?.id());
        name == TOPIC && settings().is_some_and(|it| is_managed(name, it))
    }
}
