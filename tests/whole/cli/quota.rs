//! `ottla quota`.

use serde_json::json;

use super::secured::{rows, secured};

#[test]
fn quotas_are_set_listed_and_removed() {
    let lab = secured(&[]);
    lab.admin("quota set user:alice --produce 5MB --consume 10MiB/s");
    lab.admin("quota set user:alice default-client-id --request-percentage 12.5");
    lab.admin("quota set default-user --controller-mutation-rate 10");
    lab.admin("quota set client-id:app --consume 512");
    lab.admin("quota set ip:::1 --connections 20");
    assert_eq!(
        rows(&lab.admin("quota list")),
        [
            "client-id:app consumer_byte_rate 512B/s",
            "default-user controller_mutation_rate 10/s",
            "ip:::1 connection_creation_rate 20/s",
            "user:alice consumer_byte_rate 10.0MiB/s",
            "user:alice producer_byte_rate 5.0MiB/s",
            "user:alice,default-client-id request_percentage 12.5%",
        ]
    );
    lab.admin("quota set user:alice --consume off");
    assert_eq!(
        lab.admin_json("quota list user:alice")["quotas"],
        json!([
            {"entity": {"user": "alice"}, "key": "producer_byte_rate", "value": 5_242_880.0},
            {"entity": {"user": "alice", "client-id": null}, "key": "request_percentage", "value": 12.5},
        ])
    );
    lab.admin("quota set user:alice --off");
    lab.admin("quota set ip:::1 --off");
    assert_eq!(rows(&lab.admin("quota list")).len(), 3);

    for (flags, word) in [
        ("user:a --connections 1", "for addresses"),
        ("user:a ip:10.0.0.1 --off", "combined"),
        ("user:a default-user --off", "twice"),
        ("ip:laptop --connections 1", "laptop is not"),
    ] {
        lab.try_admin(&format!("quota set {flags}"), "")
            .assert_failed(&[word]);
    }
    for flags in [
        "alice --off",
        "user:a",
        "user:a --produce 0",
        "--produce 1MB",
    ] {
        assert_eq!(
            lab.try_admin(&format!("quota set {flags}"), "").code(),
            2,
            "{flags}"
        );
    }
}
