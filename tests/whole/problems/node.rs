//! Problems of one node's certificates, settings and logs.

use std::fs;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;

use crate::lab::keys::{Signer, parameters};
use crate::lab::problems::{Health as _, report};
use crate::lab::records::{batch, produce};
use crate::lab::secured::ADMINISTRATOR;
use crate::lab::{Lab, assert_says};

#[test]
fn settings_without_an_effect_are_reported_until_they_are_corrected() {
    let mut lab = Lab::with(&["super.users=User:alice"]);
    lab.run("topic create t -c local.retention.ms=1000", "");
    assert_eq!(
        lab.until_problem("setting-unused", "topic:t")["severity"],
        "notice"
    );
    lab.until_problem("setting-unsafe", "node:1");
    lab.run("topic alter t --delete local.retention.ms", "");
    lab.listen("PLAINTEXT", &[]);
    lab.until_cured("setting-unused");
    lab.until_cured("setting-unsafe");
}

/// A topic that came from Kafka with `flush.messages` lost its protection against power failures
/// without a warning.
#[test]
fn whoever_counts_on_flush_messages_is_told_that_only_flush_on_ack_waits() {
    let lab = Lab::with(&["flush.on.ack=false"]);
    for (set, affected, cure) in [
        (
            "topic create t -c flush.messages=2",
            "topic:t",
            "topic alter t --set flush.on.ack=true",
        ),
        (
            "broker config set log.flush.interval.messages=2",
            "setting:log.flush.interval.messages",
            "broker config set flush.on.ack=true",
        ),
    ] {
        let said = lab.try_run(set, "");
        let problem = lab.until_problem("setting-unsafe", affected);
        assert!(problem.to_string().contains(cure), "{problem}");
        assert!(said.stderr().contains("only flush.on.ack=true waits"));
        lab.run(cure, "");
        lab.until_cured("setting-unsafe");
    }
}

#[test]
fn certificates_token_keys_and_the_audit_log_are_watched() {
    let mut lab = Lab::alone().with_keys();
    lab.write("keys.json", Signer(1).key_set());
    lab.listen(
        "SASL_SSL",
        &[
            ADMINISTRATOR,
            "audit.log={}/audit.log",
            "sasl.enabled.mechanisms=SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url=file://{}/keys.json",
            "sasl.oauthbearer.expected.audience=ottla",
            "sasl.oauthbearer.expected.issuer=tests",
        ],
    );
    lab.admin("cluster health --wait");
    let node = || report(&lab.try_admin("cluster health --json", ""));

    lab.write("keys.json", "no keys");
    node.until_problem("token-keys-unavailable", "node:1");
    lab.write("keys.json", Signer(1).key_set());

    lab.write("node.pem", "no certificate");
    node.until_problem("certificate-not-loaded", "listener:SASL_SSL");
    let mut brief = parameters("node");
    let now = wall().as_millis().unsigned_abs();
    brief.not_after = rcgen::date_time_ymd(1970, 1, 4) + std::time::Duration::from_millis(now);
    lab.write("node.pem", lab.authority().sign(&brief).pem());
    node.until_cured("certificate-not-loaded");
    node.until_problem("certificate-expiring", "listener:SASL_SSL");
    lab.write("node.pem", lab.authority().issue("node").pem());
    node.until_cured("certificate-expiring");

    fs::remove_file(lab.path("audit.log")).unwrap();
    fs::create_dir(lab.path("audit.log")).unwrap();
    lab.admin("topic create first");
    node.until_problem("audit-log-failed", "node:1");
    fs::remove_dir(lab.path("audit.log")).unwrap();
    lab.admin("topic create second");
    node.until_cured("audit-log-failed");
    node.until_cured("token-keys-unavailable");
}

#[test]
fn a_log_that_cannot_be_compacted_is_reported_until_its_batch_is_deleted() {
    let lab = Lab::with(&["log.cleaner.backoff.ms=50"]);
    lab.run(
        "topic create t -c validate.records=header -c segment.ms=1",
        "",
    );
    // The batch claims to be compressed with gzip, and has a valid checksum.
    let mut bytes = batch(&["this is not gzip"]);
    bytes[22] |= 1;
    let checksum = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    assert_eq!(
        produce(&mut lab.connect(1), "t", -1, &bytes).0,
        ErrorCode::None
    );
    lab.run("topic alter t --set cleanup.policy=compact,delete", "");
    lab.run("produce t -K :", "key:value\n");
    lab.until_problem("compaction-stuck", "node:1");
    assert_says(lab.node(1), &["can't be cleaned", "segment_end=1"]);
    lab.run("topic trim t --to-offset 1 --yes", "");
    lab.until_cured("compaction-stuck");
}
