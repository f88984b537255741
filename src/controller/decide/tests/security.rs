//! Tests changes to users, ACLs and quotas, and the feature level that these changes require.

use ottla_metadata::acl::{AclFilter, PatternFilter};
use ottla_metadata::credential::{Credential, ScramHash};
use ottla_metadata::snapshot;
use ottla_metadata::testing::security_records;

use super::features::update_feature_level;
use super::*;

fn credential_change(user: &str, hash: ScramHash, salt: Option<u8>) -> CredentialChange {
    let credential = salt.map(|salt| Credential {
        salt: vec![salt],
        iterations: 4_096,
        stored_key: vec![1],
        server_key: vec![2],
    });
    let user = user.to_owned();
    CredentialChange {
        user,
        hash,
        credential,
    }
}

fn alter_credentials(
    world: &mut TestCluster,
    changes: Vec<CredentialChange>,
    is_first_administrator: bool,
) -> Vec<Result<(), SecurityError>> {
    match world.run(Command::AlterCredentials(AlterCredentials {
        changes,
        is_first_administrator,
        are_first_users: false,
    })) {
        Outcome::AlterCredentials(results) => results,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_first_administrator_is_created_once_and_removed_with_its_last_credential() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let both = |salt| {
        ScramHash::ALL
            .map(|hash| credential_change("admin", hash, Some(salt)))
            .to_vec()
    };
    assert_eq!(
        alter_credentials(&mut world, both(1), true),
        [Ok(()), Ok(())]
    );
    // A second attempt, as another node would make it, reports success but keeps the first
    // credentials.
    assert_eq!(
        alter_credentials(&mut world, both(2), true),
        [Ok(()), Ok(())]
    );
    assert_eq!(
        world
            .image
            .users()
            .find("admin", ScramHash::Sha512)
            .unwrap()
            .salt,
        [1]
    );

    alter_credentials(
        &mut world,
        vec![credential_change("admin", ScramHash::Sha256, None)],
        false,
    );
    assert_eq!(world.image.users().administrator(), Some("admin"));
    alter_credentials(
        &mut world,
        vec![credential_change("admin", ScramHash::Sha512, None)],
        false,
    );
    alter_credentials(
        &mut world,
        vec![credential_change("admin", ScramHash::Sha512, Some(3))],
        false,
    );
    assert_eq!(
        world.image.users().administrator(),
        None,
        "a later user of that name"
    );
    let missing = alter_credentials(
        &mut world,
        vec![credential_change("admin", ScramHash::Sha256, None)],
        false,
    );
    assert_eq!(missing, [Err(SecurityError::NoSuchCredential)]);
}

#[test]
fn acl_creation_is_idempotent_and_deletion_reports_the_matches_of_each_filter() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let Record::Acl { acl, .. } = security_records().remove(2) else {
        panic!("the third is an ACL");
    };
    let create = Command::CreateAcls(vec![acl.clone(), acl.clone()]);
    assert_eq!(world.decide(&create).records.len(), 1);
    world.run(create.clone());
    assert!(world.decide(&create).records.is_empty());
    let filter = |pattern, name: &str| AclFilter {
        resource_type: None,
        pattern,
        name: Some(name.to_owned()),
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };
    let filters = vec![
        filter(PatternFilter::Any, "payments-eu"),
        filter(PatternFilter::Match, "payments-eu"),
        filter(PatternFilter::Any, "payments-"),
    ];
    let matched = vec![vec![], vec![acl.clone()], vec![acl]];
    assert_eq!(
        world.run(Command::DeleteAcls(filters)),
        Outcome::DeleteAcls(matched)
    );
    assert_eq!(
        *world.image.acls(),
        ottla_metadata::image::AclsImage::default()
    );
}

/// Invariant M1: users, ACLs and quotas survive a snapshot unchanged.
#[test]
fn users_acls_and_quotas_survive_a_snapshot_and_block_a_safe_downgrade() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world.apply(security_records());
    let loaded = snapshot::decode(&snapshot::encode(&world.image).unwrap()).unwrap();
    assert_eq!(loaded.to_records(), world.image.to_records());
    assert_eq!(
        loaded.security_records(true).collect::<Vec<_>>(),
        security_records()
    );

    let lower = Feature::Security.level() - 1;
    let refusal =
        update_feature_level(&mut world, lower, FeatureChange::SafeDowngrade).unwrap_err();
    assert!(
        refusal.contains("Users, ACLs and quotas would be deleted"),
        "{refusal}"
    );
    update_feature_level(&mut world, lower, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(world.image.security_records(true).count(), 0);
    snapshot::decode(&snapshot::encode(&world.image).unwrap()).unwrap();
    let refused = alter_credentials(
        &mut world,
        vec![credential_change("a", ScramHash::Sha256, Some(1))],
        false,
    );
    assert_eq!(refused, [Err(SecurityError::Level(lower))]);
}

/// Regression: a deleted first administrator was recreated with its initial password at the next
/// start.
#[test]
fn deleted_initial_users_are_not_recreated() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let hash = ScramHash::Sha256;
    let first_users = |world: &mut TestCluster| {
        let changes = vec![credential_change("alice", hash, Some(1))];
        world.run(Command::AlterCredentials(AlterCredentials {
            changes,
            are_first_users: true,
            ..AlterCredentials::default()
        }));
    };
    alter_credentials(
        &mut world,
        vec![credential_change("admin", hash, Some(1))],
        true,
    );
    first_users(&mut world);
    assert_eq!(world.image.users().iter().count(), 2);
    assert_eq!(world.image.users().administrator(), Some("admin"));
    for user in ["admin", "alice"] {
        alter_credentials(&mut world, vec![credential_change(user, hash, None)], false);
    }
    alter_credentials(
        &mut world,
        vec![credential_change("admin", hash, Some(1))],
        true,
    );
    first_users(&mut world);
    assert!(world.image.users().is_empty());
}

/// Regression: the first administrator was not created if any user existed, so securing a running
/// cluster could lock its operator out.
#[test]
fn the_administrator_is_created_unless_its_name_is_taken_or_users_have_acls() {
    for (existing, has_acl, is_created) in [
        ("shop", false, true),
        ("shop", true, false),
        ("admin", false, false),
    ] {
        let mut world = TestCluster::with_brokers(settings(), 1);
        alter_credentials(
            &mut world,
            vec![credential_change(existing, ScramHash::Sha256, Some(1))],
            false,
        );
        if has_acl {
            world.apply(vec![security_records().remove(2)]);
        }
        alter_credentials(
            &mut world,
            vec![credential_change("admin", ScramHash::Sha512, Some(2))],
            true,
        );
        let users = world.image.users();
        assert_eq!(users.administrator().is_some(), is_created, "{existing}");
        assert_eq!(users.find("admin", ScramHash::Sha512).is_some(), is_created);
    }
}
