//! What `ottla node config` says about the settings of features that are off.

use serde_json::Value;

use crate::lab::run::ottla;

/// Whether the first setting is used, and the notes.
fn judged(settings: &[&str]) -> (bool, String) {
    let mut arguments = vec!["node", "config", "--json"];
    arguments.extend(settings.iter().flat_map(|it| ["-c", *it]));
    let report: Value = serde_json::from_str(&ottla(&arguments).succeeded()).unwrap();
    let key = settings[0].split_once('=').unwrap().0;
    let mut rows = report["settings"].as_array().unwrap().iter();
    let row = rows.find(|it| it["key"] == key).unwrap();
    (row["used"] == true, report["notes"].to_string())
}

/// All of these were shown as used, so a node looked encrypted or backed up although it was not.
#[test]
fn a_setting_is_used_only_while_its_feature_is_on() {
    let store = "remote.storage.url=file:///store";
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for (setting, switch, reason) in [
        (
            "ssl.keystore.location=k.pem",
            "listeners=SSL://:1",
            "without TLS",
        ),
        (
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            "listeners=SASL_PLAINTEXT://:1",
            "without SASL",
        ),
        (
            "log.local.retention.ms=1000",
            store,
            "without remote.storage.url",
        ),
        (
            "backup.interval.ms=5000",
            store,
            "without remote.storage.url",
        ),
        (
            "super.users=User:bob",
            acls,
            "without authorizer.class.name",
        ),
    ] {
        let (is_used, notes) = judged(&[setting]);
        assert!(
            !is_used && notes.matches(reason).count() == 1,
            "{setting}: {notes}"
        );
        let (is_used, notes) = judged(&[setting, switch]);
        assert!(is_used && !notes.contains(reason), "{setting}: {notes}");
    }
    let backups = ["backup.interval.ms=5000", store, "backup.enable=true"];
    assert!(judged(&backups[..2]).1.contains("no backups are scheduled"));
    assert_eq!(judged(&backups).1, "[]");
}
