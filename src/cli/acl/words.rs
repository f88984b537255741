//! Parses principals, operations and resources from the command line.

use anyhow::{Result, bail};
use ottla_metadata::acl::{Operation, ResourceType};
use ottla_metadata::schemas::acl_name;
use ottla_security::principal;

use ottla_cli_base::output::joined;

/// `alice` is `User:alice`. Another type, such as `Group:staff`, is kept.
pub(crate) fn principal(text: &str) -> Result<String, &'static str> {
    let is_type = |kind: &str| {
        kind.starts_with(|c: char| c.is_ascii_uppercase())
            && kind.chars().all(|c| c.is_ascii_alphabetic())
    };
    let name = match text.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => name,
        Some((kind, name)) if kind.eq_ignore_ascii_case("group") => {
            return Ok(format!("{}{name}", principal::GROUP));
        }
        Some((kind, _)) if is_type(kind) => return Ok(text.to_owned()),
        _ => text,
    };
    if name.is_empty() {
        return Err("expected a user's name, or * for everybody");
    }
    if name.trim() != name {
        return Err("the space would be part of the name: leave it out");
    }
    // The subject of a certificate has commas too.
    if name == text && name.contains(',') && !name.contains('=') {
        return Err("repeat the flag for each user; a name that has a comma is written User:NAME");
    }
    Ok(principal::of_user(name).to_string())
}

/// The name of a group, which may be written with `Group:`.
pub(super) fn group(text: &str) -> Result<String, &'static str> {
    match principal::group_name(text).unwrap_or(text) {
        "" => Err("expected a group's name"),
        name => Ok(name.to_owned()),
    }
}

/// The name of the topic resource that stands for a subject.
pub(super) fn subject(name: &str) -> Result<String, &'static str> {
    if name.is_empty() {
        return Err("expected a subject's name, or * for all");
    }
    Ok(acl_name(name))
}

/// Whether `word` equals Kafka's `name`, ignoring case, dashes and underscores.
pub(super) fn is_named(word: &str, name: &str) -> bool {
    word.replace(['-', '_'], "").eq_ignore_ascii_case(name)
}

pub(crate) fn operation(word: &str) -> Result<Operation, String> {
    let mut all = Operation::ALL.iter().copied();
    all.find(|operation| is_named(word, operation.name()))
        .ok_or_else(|| format!("expected one of {}", joined(Operation::ALL)))
}

/// Refuses an operation that does not apply to this type of resource, as `kafka-acls` does.
pub(crate) fn check_fit(operation: Operation, kind: ResourceType) -> Result<()> {
    use Operation::{
        All, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
        DescribeConfigs, DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
    };
    let possible: &[Operation] = match kind {
        ResourceType::Topic => &[
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            DescribeConfigs,
            AlterConfigs,
        ],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[Describe],
        ResourceType::User => &[CreateTokens, DescribeTokens],
    };
    if operation != All && !possible.contains(&operation) {
        bail!(
            "{operation} is not an operation on a {kind}; the valid operations are: {}",
            joined(possible)
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_a_user_unless_it_names_another_type() {
        for (text, meant) in [
            ("alice", "User:alice"),
            ("User:alice", "User:alice"),
            ("user:alice", "User:alice"),
            ("*", "User:*"),
            ("CN=a,O=b:c", "User:CN=a,O=b:c"),
            ("system:serviceaccount:a", "User:system:serviceaccount:a"),
            ("Group:staff", "Group:staff"),
            ("group:ops", "Group:ops"),
            ("User:group:ops", "User:group:ops"),
            ("User:a,b", "User:a,b"),
        ] {
            assert_eq!(principal(text).unwrap(), meant);
        }
        for wrong in ["", "User:", "User: alice", "alice,bob"] {
            assert!(principal(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn operations_are_read_in_every_spelling() {
        for word in ["DescribeConfigs", "describe-configs", "DESCRIBE_CONFIGS"] {
            assert_eq!(operation(word), Ok(Operation::DescribeConfigs));
        }
        assert!(operation("produce").is_err());
    }
}
