//! Security settings as Kafka's files have them.

use super::*;
use crate::{NodeConfig, Sources};

/// `lines` are `key=value`, separated by line ends.
fn load(lines: &str) -> Result<NodeConfig, String> {
    let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
    let sources = Sources {
        flags: pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        ..Sources::default()
    };
    NodeConfig::load(&sources).map_err(|error| error.to_string())
}

const PEERS: &str = "controller.quorum.voters=1@h1:9093,2@h2:9093";

#[test]
fn a_listeners_own_settings_go_before_the_general_ones() {
    let config = load(
        r#"listeners=SSL://:1,OUT://:2
        listener.security.protocol.map=OUT:SASL_SSL
        ssl.keystore.location=all.p12
        ssl.truststore.location=ca.pem
        ssl.client.auth=required
        ssl.keystore.password=hunter2
        sasl.enabled.mechanisms=GSSAPI,PLAIN,SCRAM-SHA-512
        listener.name.out.ssl.keystore.location=out.pem
        listener.name.out.plain.connections.max.reauth.ms=5000
        listener.name.out.plain.sasl.jaas.config=M required user_bob="hunter2";"#,
    )
    .unwrap();
    let [ssl, out] = &config.security.listeners[..] else {
        panic!("two listeners");
    };
    let ssl_tls = ssl.tls.as_ref().unwrap();
    let out_tls = out.tls.as_ref().unwrap();
    assert_eq!(
        (ssl_tls.identity[0].to_string(), ssl_tls.client_auth),
        ("all.p12".to_owned(), ClientAuth::Required)
    );
    assert_eq!(
        (out_tls.identity[0].to_string(), out_tls.client_auth),
        ("out.pem".to_owned(), ClientAuth::None)
    );
    let sessions: Vec<_> = out
        .sasl
        .mechanisms
        .iter()
        .map(|(_, session)| *session)
        .collect();
    assert_eq!(sessions, [Some(Duration::from_secs(5)), None]);
    assert_eq!(out.sasl.plain_users["bob"].expose(), "hunter2");
    assert_eq!(config.values.unused().count(), 0);
    assert!(
        config
            .security_warnings()
            .concat()
            .contains("does not offer GSSAPI")
    );
    assert!(!format!("{config:?}").contains("hunter2"), "A3");
}

/// Otherwise the listener would stay open, while the setting that should secure it counts as used.
#[test]
fn a_prefix_that_matches_no_listener_is_reported() {
    for (scope, is_used) in [
        ("plaintext", true),
        ("controller.plain", true),
        ("elsewhere", false),
        ("plaintext2", false),
    ] {
        let key = format!("listener.name.{scope}.sasl.jaas.config");
        let config = load(&format!("{key}=M required;")).unwrap();
        assert_eq!(config.is_used(&key), is_used, "{key}");
        assert_eq!(
            config.security_warnings().concat().contains(&key),
            !is_used,
            "{key}"
        );
    }
}

#[test]
fn what_cannot_work_names_its_key() {
    let oauth = "listeners=SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms=OAUTHBEARER";
    for (lines, key) in [
        ("listeners=SSL://:1".to_owned(), "ssl.keystore.location"),
        (
            "listeners=SSL://:1\nssl.keystore.location=k\nssl.client.auth=required".to_owned(),
            "ssl.truststore.location",
        ),
        (
            "listeners=SSL://:1\nssl.keystore.location=k\nssl.client.auth=yes".to_owned(),
            "ssl.client.auth",
        ),
        (
            "listeners=SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms=GSSAPI".to_owned(),
            "sasl.enabled.mechanisms",
        ),
        (oauth.to_owned(), "sasl.oauthbearer.jwks.endpoint.url"),
        (
            format!("{oauth}\nsasl.oauthbearer.jwks.endpoint.url=file:/k"),
            "sasl.oauthbearer.expected.audience",
        ),
        (
            format!("listeners=SASL_PLAINTEXT://:1\n{PEERS}"),
            "sasl.mechanism.inter.broker.protocol",
        ),
        (
            format!(
                "listener.security.protocol.map=CONTROLLER:SSL\nssl.keystore.location=k\n{PEERS}"
            ),
            "ssl.truststore.location",
        ),
    ] {
        let error = load(&lines).unwrap_err();
        assert!(error.starts_with(key), "{lines}: {error}");
    }
    assert!(
        load("ssl.client.auth=yes\nsasl.jaas.config=broken").is_ok(),
        "no listener needs them"
    );
}

#[test]
fn ports_beyond_loopback_without_authentication_are_named() {
    let open = |lines: &str| load(lines).unwrap().open_listeners();
    assert!(open("").is_empty());
    assert_eq!(
        open("listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2"),
        ["PLAINTEXT://:1"]
    );
    assert_eq!(
        open("listeners=SSL://h1:1\nssl.keystore.location=k"),
        ["SSL://h1:1"]
    );
    assert_eq!(open(PEERS), ["the quorum's port h1:9093"]);
    assert!(open(&format!("{PEERS}\ncluster.secret.file=s")).is_empty());
    assert_eq!(
        open(&format!(
            "{PEERS}\ncluster.secret.file=s\ncluster.allow.unauthenticated.nodes=true"
        ))
        .len(),
        1
    );
    assert!(
        open(&format!(
            "{PEERS}\nlisteners=PLAINTEXT://:1\nopen.to.all=true"
        ))
        .is_empty()
    );
}

#[test]
fn odd_super_users_are_reported() {
    let config = load("authorizer.class.name=on\nsuper.users=User:a,User:c; b").unwrap();
    assert_eq!(
        config
            .security
            .authorizer
            .as_ref()
            .unwrap()
            .super_users
            .len(),
        2
    );
    let warnings = config.security_warnings().concat();
    assert!(
        ["write User:b", "put ; between"]
            .iter()
            .all(|part| warnings.contains(part)),
        "{warnings}"
    );
    assert_eq!(
        load("authorizer.class.name=").unwrap().security.authorizer,
        None
    );
}

#[test]
fn a_misspelt_setting_of_a_listener_is_refused_with_the_right_name() {
    let listeners = "listeners=SASL_PLAINTEXT://:1";
    let meant = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    for scope in [
        "SASL_PLAINTEXT.plain",
        "sasl.plaintext.plain",
        "sasl_plaintxt.plain",
        "sasl_plaintext.plan",
    ] {
        let error = load(&format!(
            "{listeners}\nlistener.name.{scope}.sasl.jaas.config=M required;"
        ))
        .unwrap_err();
        assert!(
            error.ends_with(&format!("did you mean {meant}?")),
            "{error}"
        );
    }
    for harmless in [
        "sasl_ssl.plain.sasl.jaas.config",
        "sasl_plaintxx.plain.sasl.jaas.config",
        "sasl_plaintext.gssapi.sasl.jaas.config",
        "sasl_plaintext.ssl.keystore.filename",
    ] {
        load(&format!("{listeners}\nlistener.name.{harmless}=x")).unwrap();
    }
}

/// If one of these were ignored, the node would admit clients that the class would refuse.
#[test]
fn a_java_class_without_an_equivalent_is_refused_by_name() {
    let base = "listeners=SASL_SSL://:1\nssl.keystore.location=k\nsasl.enabled.mechanisms=PLAIN";
    for key in [
        "authorizer.class.name",
        "principal.builder.class",
        "listener.name.sasl_ssl.principal.builder.class",
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
        "client.quota.callback.class",
        "ssl.engine.factory.class",
        "security.providers",
        "ssl.trustmanager.algorithm",
        "listener.name.sasl_ssl.plain.sasl.server.callback.handler.class",
        "sasl.login.class",
    ] {
        let error = load(&format!("{base}\n{key}=com.example.Own")).unwrap_err();
        assert!(
            error.starts_with(key) && error.contains("com.example.Own"),
            "{error}"
        );
    }
    for line in [
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "authorizer.class.name=io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer",
        "ssl.trustmanager.algorithm=PKIX",
        "listener.name.sasl_ssl.gssapi.sasl.login.class=com.example.Own",
    ] {
        load(&format!("{base}\n{line}")).unwrap();
    }
}

/// `ssl.client.auth=none` on the quorum's port must not be overridden silently.
#[test]
fn the_quorums_port_does_without_certificates_only_by_choice() {
    let base = format!(
        "{PEERS}\nlistener.security.protocol.map=CONTROLLER:SSL\nssl.keystore.location=k\nssl.truststore.location=t"
    );
    let client_auth = |more: &str| {
        load(&format!("{base}\n{more}"))
            .map(|config| config.security.quorum.tls.unwrap().client_auth)
    };
    let none = "listener.name.controller.ssl.client.auth=none";
    assert_eq!(client_auth(""), Ok(ClientAuth::Required));
    assert!(client_auth(none).unwrap_err().contains("--secret-file"));
    for choice in [
        "cluster.secret.file=s",
        "cluster.allow.unauthenticated.nodes=true",
    ] {
        assert_eq!(
            client_auth(&format!("{none}\n{choice}")),
            Ok(ClientAuth::None)
        );
    }
    let for_clients = load(&format!("{base}\nssl.client.auth=none")).unwrap();
    assert!(
        for_clients
            .security_warnings()
            .concat()
            .contains("does not apply to the quorum's port")
    );
}

#[test]
fn a_protocol_or_a_store_that_was_asked_for_is_not_passed_over() {
    let tls = "ssl.keystore.location=k\nssl.truststore.location=t";
    let error = load(&format!("{PEERS}\nsecurity.inter.broker.protocol=SSL")).unwrap_err();
    assert!(
        error.starts_with("security.inter.broker.protocol"),
        "{error}"
    );
    let named = load(&format!(
        "{PEERS}\n{tls}\ncontroller.listener.names=Q\nlistener.security.protocol.map=Q:SSL"
    ));
    assert!(named.unwrap().security.quorum.tls.is_some());
    let both = format!("listeners=SSL://:1\n{tls}\nssl.truststore.certificates=text");
    assert!(load(&both).unwrap_err().contains("would have no effect"));
    let own = load(&format!(
        "{both}\nlistener.name.ssl.ssl.truststore.location=own"
    ))
    .unwrap();
    let trust = own.security.listeners[0].tls.clone().unwrap().trust;
    assert_eq!(trust, Some(tls::Store::File("own".into())));
}
