//! Tests the rules about users, without running nodes.

use ottla_metadata::MetadataImage;

use super::*;

fn credential(user: &str, salt: u8, key: u8) -> Record {
    Record::Credential {
        user: user.to_owned(),
        hash: ScramHash::Sha512,
        credential: Some(Credential {
            salt: vec![salt],
            iterations: 4096,
            stored_key: vec![key],
            server_key: vec![key],
        }),
    }
}

fn administrator(user: &str) -> Record {
    Record::Administrator {
        user: Some(user.to_owned()),
    }
}

fn image(records: &[Record]) -> MetadataImage {
    let mut image = MetadataImage::default();
    image.apply_records(records).unwrap();
    image
}

#[test]
fn a_standby_gets_exactly_the_exported_users() {
    let there = image(&[
        administrator("root"),
        credential("root", 1, 1),
        credential("shop", 2, 3),
        credential("same", 4, 4),
    ]);
    let mut here = image(&[
        administrator("leaver"),
        credential("leaver", 5, 5),
        credential("shop", 2, 2),
        credential("same", 4, 4),
    ]);
    let facts = Export::of(there.users()).facts(here.users(), None).unwrap();
    assert_eq!(facts.len(), 4, "the equal user needs none");
    assert_eq!(facts[0], administrator("root"));
    assert_ne!(
        Export::of(here.users()).digest(),
        Export::of(there.users()).digest()
    );
    here.apply_records(&facts).unwrap();
    assert_eq!(here.users(), there.users());
    assert_eq!(
        Export::of(here.users()).digest(),
        Export::of(there.users()).digest()
    );
}

#[test]
fn the_login_of_the_brokers_stays_local() {
    let here = image(&[credential("broker", 1, 1)]);
    for there in [image(&[]), image(&[credential("broker", 2, 2)])] {
        let facts = Export::of(there.users()).facts(here.users(), Some("broker"));
        assert_eq!(facts.unwrap(), []);
    }
}

#[test]
fn the_hash_of_the_salts_says_nothing_about_the_keys() {
    let of = |salt, key| salts(image(&[credential("shop", salt, key)]).users());
    assert_eq!(of(1, 1), of(1, 2));
    assert_ne!(of(1, 1), of(2, 1));
}

#[test]
fn a_user_differs_if_one_cluster_lacks_it_or_only_one_has_changed_its_password() {
    let pair = |there, here| PasswordPair {
        user: "shop".to_owned(),
        there,
        here,
    };
    for (there, here, difference, kept) in [
        (Some(1), Some(2), None, Some(pair(1, 2))),
        (Some(3), Some(4), None, Some(pair(3, 4))),
        (Some(2), Some(2), None, Some(pair(2, 2))),
        (
            Some(3),
            Some(2),
            Some("changed only at the source"),
            Some(pair(1, 2)),
        ),
        (
            Some(1),
            Some(4),
            Some("changed only in this cluster"),
            Some(pair(1, 2)),
        ),
        (None, Some(2), Some("only this cluster has"), None),
        (Some(1), None, Some("only the source has"), None),
    ] {
        let source = there
            .map(|it| ("shop".to_owned(), Some(it)))
            .into_iter()
            .collect();
        let local = here.map(|it| ("shop".to_owned(), it)).into_iter().collect();
        let found = compare(&source, &local, &[pair(1, 2)]);
        assert_eq!(found.pairs, Vec::from_iter(kept), "{there:?} {here:?}");
        assert_eq!(
            found.differences.len(),
            usize::from(difference.is_some()),
            "{there:?} {here:?}"
        );
        for (text, expected) in found.differences.iter().zip(difference) {
            assert!(
                text.contains(expected) && text.ends_with(": shop"),
                "{text}"
            );
        }
    }
}
