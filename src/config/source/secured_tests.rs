//! Tests secured setups as users migrate them from Kafka: config providers, JAAS files, and the
//! variables of Kafka's images.

use tempfile::TempDir;

use crate::describe::broker_entries;
use crate::security::tls::{ClientAuth, Store};
use crate::{Layers, NodeConfig, Sources};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SASL: &str = "listeners=SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms=PLAIN";
const PROVIDERS: &str = "config.providers=e, f,d
config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";

/// A directory of files. In settings and variables, `@` stands for its path.
struct Home(TempDir);

impl Home {
    fn with(files: &[(&str, &[u8])]) -> Self {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join("certs")).unwrap();
        for (name, bytes) in files {
            std::fs::write(home.path().join(name), bytes).unwrap();
        }
        Self(home)
    }

    fn load(&self, settings: &str, variables: &str) -> Result<NodeConfig, String> {
        let pairs = |lines: &str| {
            let lines = lines.replace('@', self.0.path().to_str().unwrap());
            let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
            pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        let sources = Sources {
            flags: pairs(settings),
            env: pairs(variables),
            file: None,
        };
        NodeConfig::load(&sources).map_err(|error| error.to_string())
    }

    fn file(&self, name: &str) -> Store {
        Store::File(self.0.path().join(name))
    }
}

/// The users of PLAIN on a listener, as `name:password`.
fn users(config: &NodeConfig, listener: usize) -> Vec<String> {
    let users = config.security.listeners[listener].sasl.plain_users.iter();
    users
        .map(|(name, password)| format!("{name}:{}", password.expose()))
        .collect()
}

/// A3. The text of a placeholder must not become the password.
#[test]
fn providers_resolve_placeholders_and_their_values_stay_hidden() {
    let home = Home::with(&[
        ("secrets.properties", b"bob=hush2\r\nrack=hush4"),
        ("carol", b"\xef\xbb\xbfhush3\r\n"),
    ]);
    let jaas = format!(
        r#"sasl.jaas.config={PLAIN} user_a="${{e:A}}" user_b="${{f:@/secrets.properties:bob}}" user_c="<${{d:@:carol}}>";"#
    );
    let others = "broker.rack=${f:@/secrets.properties:rack}\nnum.partitions=${e:COUNT}\nconfluent.x=${vault:y}";
    let config = home
        .load(
            &format!("{SASL}\n{PROVIDERS}\n{jaas}\n{others}"),
            "A=hush${e:COUNT}\nCOUNT=7",
        )
        .unwrap();
    assert_eq!(
        users(&config, 0),
        ["a:hush${e:COUNT}", "b:hush2", "c:<hush3>"]
    );
    assert_eq!(
        (config.rack.as_deref(), config.values.text("num.partitions")),
        (Some("hush4"), Some("7"))
    );
    let described = broker_entries(&Layers::of_static(&config.values), 1);
    assert!(!format!("{described:?}").contains("hush"));
}

#[test]
fn a_placeholder_that_cannot_be_resolved_stops_the_start() {
    let home = Home::with(&[("secrets.properties", b"a=hush")]);
    for (placeholder, more, said) in [
        ("${e:MISSING}", "", "MISSING, which is not set"),
        ("${env:A}", "", "not listed in config.providers"),
        ("${A}", "", "nothing has replaced"),
        ("${e:A", "", "nothing has replaced"),
        ("$ADMIN_PASSWORD", "", "nothing has replaced"),
        ("$(PASSWORD)", "", "nothing has replaced"),
        (
            "${d:@:secrets.properties}",
            "config.providers.d.param.allowed.path=@/certs",
            "did you mean",
        ),
        (
            "${e:A}",
            "config.providers.e.allowlist.pattern=B",
            "did you mean",
        ),
        ("${e:A:-default}", "", "a path or a default"),
        ("${f:@/secrets.properties:b}", "", "needs the key b"),
        ("${d:@:nothing}", "", "No such file"),
        (
            "${d:@/certs:../secrets.properties}",
            "",
            "not a file directly in",
        ),
        (
            "${e:A}",
            "config.providers.e.param.allowlist.pattern=A.+",
            "does not allow",
        ),
        (
            "${f:@/secrets.properties:a}",
            "config.providers.f.param.allowed.paths=@/certs",
            "does not allow",
        ),
        (
            "${e:A}",
            "config.providers.e.class=com.example.Vault",
            "com.example.Vault",
        ),
        ("x", "num.partitions=${e:A}", "does not accept"),
        (
            "x",
            "listeners=SSL://:1\nssl.keystore.type=${e:A}",
            "(hidden) is not supported",
        ),
    ] {
        let jaas = format!("sasl.jaas.config={PLAIN} user_a=\"{placeholder}\";");
        let error = home
            .load(&format!("{SASL}\n{PROVIDERS}\n{jaas}\n{more}"), "A=hush")
            .unwrap_err();
        assert!(
            error.contains(said) && !error.to_lowercase().contains("hush"),
            "{error}"
        );
    }
}

#[test]
fn a_jaas_file_has_a_section_for_each_listener_or_one_for_all() {
    let text = format!(
        "// Users\nKafkaServer {{\n  {PLAIN}\n  user_a=\"1\" /* old */ user_b=\"${{pw}}\";\n  {PLAIN} user_a=\"2\" user_c=3;\n  \
         com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;\n}};\nin.KafkaServer{{ {PLAIN} user_z=\"http://z\"; }};"
    );
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let listeners = "listeners=OUT://:1,IN://:2\n\
        listener.security.protocol.map=OUT:SASL_PLAINTEXT,IN:SASL_PLAINTEXT\n\
        sasl.enabled.mechanisms=PLAIN";
    for saved in [text.as_bytes(), windows.as_bytes(), &utf16] {
        let home = Home::with(&[("jaas", saved)]);
        for (flag, options) in [
            ("", "-Xmx1g -Djava.security.auth.login.config=@/jaas"),
            ("", "\"-Djava.security.auth.login.config==file:@/jaas\""),
            ("sasl.jaas.file=@/jaas", ""),
        ] {
            let config = home
                .load(
                    &format!("{listeners}\n{flag}"),
                    &format!("KAFKA_OPTS={options} -Dpw=p"),
                )
                .unwrap();
            assert_eq!(users(&config, 0), ["a:1", "b:p", "c:3"]);
            assert_eq!(users(&config, 1), ["z:http://z"]);
        }
    }
}

#[test]
fn a_jaas_file_that_cannot_work_is_refused_without_its_passwords() {
    for (text, said) in [
        (
            format!("KafkaServer {{\n{PLAIN}\nuser_a=\"hush\"\n}};"),
            "line 4",
        ),
        (
            format!("KafkaServer {{ {PLAIN} user_a=\u{201c}hush\u{201d}; }};"),
            "line 1",
        ),
        (
            format!("KafkaClient {{ {PLAIN} user_a=\"hush\"; }};"),
            "no section KafkaServer",
        ),
        (
            format!(
                "KafkaServer {{ {PLAIN}; }}; SASL_PLAINTEXT.KafkaServer {{ {PLAIN} user_a=hush; }};"
            ),
            "did you mean sasl_plaintext.KafkaServer",
        ),
        (
            format!("KafkaServer {{ {PLAIN} user_a=\"${{env:hush}}\"; }};"),
            "placeholder",
        ),
        (
            "KafkaServer { com.example.Ldap required bind=\"hush\"; };".to_owned(),
            "com.example.Ldap",
        ),
    ] {
        let error = Home::with(&[("jaas", text.as_bytes())])
            .load(&format!("{SASL}\nsasl.jaas.file=@/jaas"), "")
            .unwrap_err();
        assert!(error.contains(said) && !error.contains("hush"), "{error}");
    }
    let options = "KAFKA_OPTS=-Djava.security.auth.login.config=@/missing";
    assert!(Home::with(&[]).load(SASL, options).is_err());
    assert!(
        Home::with(&[])
            .load(SASL, &options.replace(".config", ".conf"))
            .is_err()
    );
    assert!(
        Home::with(&[]).load("", options).is_ok(),
        "no listener needs it"
    );
}

#[test]
fn the_apache_and_confluent_variables_name_stores_and_password_files() {
    let home = Home::with(&[("keys.jks", b""), ("creds", b"hush\n")]);
    let variables = "KAFKA_LISTENERS=SSL://:1\nKAFKA_SSL_KEYSTORE_FILENAME=@/keys.jks\nKAFKA_SSL_KEYSTORE_CREDENTIALS=@/creds
        KAFKA_SSL_KEY_CREDENTIALS=@/missing\nKAFKA_SSL_TRUSTSTORE_FILENAME=trust.jks\nKAFKA_SECURITY_PROTOCOL=SSL";
    let config = home.load("", variables).unwrap();
    let tls = config.security.listeners[0].tls.clone().unwrap();
    assert_eq!(tls.identity, [home.file("keys.jks")]);
    assert_eq!(tls.identity_password.unwrap().expose(), "hush");
    assert_eq!(
        tls.trust,
        Some(Store::File("/etc/kafka/secrets/trust.jks".into()))
    );
    assert!(
        config
            .values
            .remarks
            .concat()
            .contains("KAFKA_SSL_KEY_CREDENTIALS")
    );
    for stricter in [
        "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true",
        "KAFKA_SSL_ENABLED_PROTOCOL=TLSv1.3",
        "KAFKA_TLS_CLIENTAUTH=required",
    ] {
        assert!(
            home.load("", &format!("{variables}\n{stricter}")).is_err(),
            "{stricter}"
        );
    }
}

#[test]
fn bitnamis_variables_give_users_and_stores_but_no_default_password() {
    let home = Home::with(&[
        ("certs/kafka.keystore.jks", b""),
        ("certs/kafka.truststore.jks", b""),
        ("passwords", b"1,2\n"),
    ]);
    let base = "KAFKA_MOUNTED_CONF_DIR=@\n\
        KAFKA_CFG_LISTENERS=SASL_SSL://:1,SSL://:2\n\
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SASL_SSL\n\
        KAFKA_CLIENT_USERS=a;b";
    let more = "KAFKA_CLIENT_PASSWORDS_FILE=@/passwords\n\
        KAFKA_CERTIFICATE_PASSWORD=hush\n\
        KAFKA_INTER_BROKER_USER=node\n\
        KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=requested";
    let config = home.load("", &format!("{base}\n{more}")).unwrap();
    assert_eq!(users(&config, 0), ["a:1", "b:2"]);
    assert_eq!(config.security.first_users.len(), 2);
    let [sasl, ssl] = [0, 1].map(|at| config.security.listeners[at].tls.clone().unwrap());
    assert_eq!(
        (sasl.client_auth, ssl.client_auth),
        (ClientAuth::Requested, ClientAuth::Required)
    );
    assert_eq!(ssl.identity, [home.file("certs/kafka.keystore.jks")]);
    let with_node = home.load(
        "",
        &format!("{base}\n{more}\nKAFKA_INTER_BROKER_PASSWORD=3"),
    );
    assert_eq!(users(&with_node.unwrap(), 0), ["a:1", "b:2", "node:3"]);
    assert!(
        home.load("", base)
            .unwrap_err()
            .starts_with("KAFKA_CLIENT_PASSWORDS")
    );
}

/// A user who followed a hint from Bitnami's `logs.dir` to `log.dir` would change the node's data
/// directory.
#[test]
fn no_hint_names_a_data_directory() {
    let error = Home::with(&[]).load("log.dirss=/a", "").unwrap_err();
    assert!(
        error.contains("log.dirss") && !error.contains("did you mean"),
        "{error}"
    );
}

#[test]
fn bitnamis_variables_open_nothing_and_take_no_placeholder_for_a_password() {
    let home = Home::with(&[]);
    let variables = "KAFKA_CLIENT_USERS=a\nKAFKA_CLIENT_PASSWORDS=${e:A}\nA=real";
    assert_eq!(
        users(
            &home
                .load(&format!("{SASL}\n{PROVIDERS}"), variables)
                .unwrap(),
            0
        ),
        ["a:real"]
    );
    assert!(home.load(SASL, variables).is_err());
    assert!(home.load("", variables).is_ok(), "no listener needs them");
    let tls = "listeners=SSL://:1\nssl.keystore.location=k\nssl.truststore.location=t";
    for (setting, variables) in [
        ("ssl.client.auth=required", "KAFKA_TLS_CLIENT_AUTH=none"),
        ("", "KAFKA_CFG_NODE_ID=1\nKAFKA_TLS_TYPE=PEM"),
    ] {
        let config = home.load(&format!("{tls}\n{setting}"), variables).unwrap();
        assert!(
            config.security.listeners[0].authenticates() && config.values.misspelt().count() == 0,
            "{variables}"
        );
    }
}

#[test]
fn a_clients_jaas_line_hides_no_user_and_a_listener_can_have_its_own_file() {
    let home = Home::with(&[(
        "own",
        format!("KafkaServer {{ {PLAIN} user_a=1; }};").as_bytes(),
    )]);
    let settings = format!(
        "{SASL}\nsasl.jaas.config={PLAIN} username=u password=p;\nsasl.jaas.file=@/other\nlistener.name.sasl_plaintext.sasl.jaas.file=@/own"
    );
    assert_eq!(users(&home.load(&settings, "").unwrap(), 0), ["a:1"]);
}
