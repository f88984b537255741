//! Changes users, ACLs and quotas, provided that the feature level supports them. An unchanged ACL
//! or quota is not written again.

use std::collections::BTreeSet;

use ottla_metadata::acl::{Acl, AclFilter, matches_of_each};
use ottla_metadata::credential::ScramHash;
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{HAD_FIRST_ADMINISTRATOR, HAD_FIRST_USERS};
use ottla_metadata::record::Record;
use ottla_metadata::{ConfigResource, MetadataImage};

use crate::command::{AlterCredentials, AlterQuotas, SecurityError};
use crate::decide::{Decision, mirrors};

fn check_feature_level(image: &MetadataImage) -> Result<(), SecurityError> {
    match image.feature_level() {
        0 => Err(SecurityError::Incomplete),
        level if Feature::Security.exists_at(level) => Ok(()),
        level => Err(SecurityError::Level(level)),
    }
}

/// Returns a decision with these records, or with an error if the feature level is too low.
fn security_decision(
    image: &MetadataImage,
    records: impl Iterator<Item = Record>,
) -> Decision<Result<(), SecurityError>> {
    let outcome = check_feature_level(image);
    Decision::last_step(records.filter(|_| outcome.is_ok()).collect(), outcome)
}

pub(super) fn create_acls(
    image: &MetadataImage,
    acls: &[Acl],
) -> Decision<Result<(), SecurityError>> {
    let acls: BTreeSet<&Acl> = acls.iter().collect();
    let new = acls
        .iter()
        .filter(|acl| !image.acls().contains(acl))
        .map(|acl| acl_record(acl, true));
    security_decision(
        image,
        mirrors::stop_mirroring_acls(image, &acls)
            .into_iter()
            .chain(new),
    )
}

/// Deletes ACLs. The outcome lists the matches of each filter, so an ACL that two filters match
/// appears twice.
pub(super) fn delete_acls(image: &MetadataImage, filters: &[AclFilter]) -> Decision<Vec<Vec<Acl>>> {
    let matched = matches_of_each(filters, image.acls().iter());
    let gone: BTreeSet<&Acl> = matched.iter().flatten().collect();
    let mut records = mirrors::stop_mirroring_acls(image, &gone);
    // A resource's ACLs are a sorted list, and it is cheapest to shorten that from its end.
    records.extend(gone.into_iter().rev().map(|acl| acl_record(acl, false)));
    Decision::last_step(records, matched)
}

fn acl_record(acl: &Acl, is_present: bool) -> Record {
    let acl = acl.clone();
    Record::Acl { acl, is_present }
}

pub(super) fn alter_credentials(
    image: &MetadataImage,
    command: &AlterCredentials,
) -> Decision<Vec<Result<(), SecurityError>>> {
    let users = image.users();
    let mut records = Vec::new();
    let results = command.changes.iter().map(|change| {
        check_feature_level(image)?;
        let user = &change.user;
        let hash = change.hash;
        if command.is_first_administrator {
            if image.obstacle_to_administrator(user).is_some() {
                return Ok(());
            }
            if records.is_empty() {
                records.push(enabling_record(HAD_FIRST_ADMINISTRATOR));
                records.push(Record::Administrator {
                    user: Some(user.clone()),
                });
            }
        }
        if command.are_first_users
            && (image.has_mark(HAD_FIRST_USERS)
                || ScramHash::ALL
                    .iter()
                    .any(|hash| users.find(user, *hash).is_some()))
        {
            return Ok(());
        }
        if change.credential.is_none() {
            users
                .find(user, hash)
                .ok_or(SecurityError::NoSuchCredential)?;
            let mut others = ScramHash::ALL.into_iter().filter(|other| *other != hash);
            let is_last = others.all(|other| users.find(user, other).is_none());
            // If this was the administrator's last credential, also record that there is no
            // administrator. Otherwise a user who is later created with the same name would become
            // the administrator.
            if is_last && users.administrator() == Some(user) {
                // Set `HAD_FIRST_ADMINISTRATOR`, so that a restart does not recreate the deleted
                // user. The flag may be missing if an earlier release created the administrator.
                records.push(enabling_record(HAD_FIRST_ADMINISTRATOR));
                records.push(Record::Administrator { user: None });
            }
        }
        records.push(Record::Credential {
            user: user.clone(),
            hash,
            credential: change.credential.clone(),
        });
        Ok(())
    });
    let results = results.collect();
    if command.are_first_users
        && check_feature_level(image).is_ok()
        && !image.has_mark(HAD_FIRST_USERS)
    {
        records.push(enabling_record(HAD_FIRST_USERS));
    }
    Decision::last_step(records, results)
}

fn enabling_record(key: &str) -> Record {
    Record::Config {
        resource: ConfigResource::Cluster.to_record(),
        key: key.to_owned(),
        value: Some("true".to_owned()),
    }
}

pub(super) fn alter_quotas(
    image: &MetadataImage,
    command: &AlterQuotas,
) -> Decision<Result<(), SecurityError>> {
    let changes = command.changes.iter().filter(|(entity, key, value)| {
        !command.validate_only && image.quotas().find(entity.clone(), *key) != *value
    });
    let records = changes.cloned();
    security_decision(
        image,
        records.map(|(entity, key, value)| Record::Quota { entity, key, value }),
    )
}
