//! `ottla cluster init`. The proof `security/production-walk-through` runs a whole cluster on
//! separate hosts.

mod later;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use ottla_launch::{NodeCommand, NodeProcess};

use crate::lab::run::{Done, command, finish};
use crate::lab::{Lab, OTTLA, assert_says, free_addresses};

fn text(lab: &Lab, name: &str) -> String {
    fs::read_to_string(lab.path(name)).unwrap()
}

fn files(directory: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path())
    {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read_to_string(path).unwrap());
        }
    }
    found
}

/// Runs the command, and returns the existing files that it has changed.
fn changed_by(lab: &Lab, flags: &str) -> Vec<String> {
    let root = lab.path("prod");
    let mut before = files(&root);
    lab.run(&format!("cluster init prod {flags}"), "");
    let after = files(&root);
    before.retain(|path, text| after[path] != *text);
    let names = before.keys().map(|it| it.strip_prefix(&root).unwrap());
    names.map(|it| it.display().to_string()).collect()
}

fn add_node(lab: &Lab, host: &str) {
    let [port, quorum, http] = free_addresses().map(|it| it.port());
    let data = lab.path(host).display().to_string();
    lab.run(&format!("cluster init prod {host} --port {port} --quorum-port {quorum} --http-port {http} --data {data}"), "");
}

/// The node has another working directory than the command had.
fn spawn(lab: &Lab, host: &str) -> NodeProcess {
    let command = NodeCommand::new(OTTLA).arguments(["node", "start", "--config-file"]);
    command
        .arguments([lab.path(&format!("prod/{host}/server.properties"))])
        .spawn()
        .unwrap()
}

fn client(lab: &Lab, file: &str, line: &str) -> Done {
    let mut command = command(&line.split(' ').collect::<Vec<_>>());
    command
        .env("OTTLA_COMMAND_CONFIG", lab.path(file))
        .current_dir(lab.path(""));
    finish(command.spawn().unwrap(), b"hello")
}

#[test]
fn each_secret_goes_only_where_it_is_needed() {
    let lab = Lab::alone();
    lab.run("cluster init prod h1 h2 10.0.0.3 --dry-run", "");
    assert!(!lab.path("prod").exists());
    lab.run(
        "cluster init prod h1 h2 10.0.0.3 --store s3://logs/prod",
        "",
    );
    let all = files(&lab.path("prod"));
    for path in all.keys() {
        assert_eq!(
            path.metadata().unwrap().permissions().mode() & 0o777,
            0o600,
            "{path:?}"
        );
    }
    for (file, line, copies) in [
        ("secrets/authority.pem", 2, 1),
        ("h1/node.pem", 2, 1),
        ("prometheus/password", 0, 1),
        ("secrets/cluster.secret", 0, 4),
        ("secrets/backup.passphrase", 0, 4),
        ("secrets/admin.password", 0, 5),
    ] {
        let secret = all[&lab.path("prod").join(file)].lines().nth(line).unwrap();
        assert_eq!(
            all.values().filter(|it| it.contains(secret)).count(),
            copies,
            "{file}"
        );
    }
    lab.openssl("verify -x509_strict -purpose sslserver -CAfile prod/ca.crt -verify_ip 10.0.0.3 prod/10.0.0.3/node.pem");
}

#[test]
fn later_runs_keep_the_clients_files_the_secrets_and_the_operators_edits() {
    let lab = Lab::alone();
    lab.run("cluster init prod h1 h2 h3", "");
    assert!(changed_by(&lab, "h1 h2 h3").is_empty());
    let certificates = ["cluster.json", "h1/node.pem", "h2/node.pem", "h3/node.pem"];
    assert_eq!(changed_by(&lab, "--renew"), certificates);

    let edited = text(&lab, "prod/h2/server.properties") + "broker.rack=b\n";
    lab.write("prod/h2/server.properties", &edited);
    let unedited = [
        "cluster.json",
        "h1/server.properties",
        "h3/server.properties",
    ];
    assert_eq!(changed_by(&lab, "-c num.partitions=6"), unedited);
    assert!(text(&lab, "prod/h2/server.properties.new").contains("num.partitions=6"));
    assert!(
        lab.try_run("cluster init prod", "")
            .stderr()
            .contains("server.properties.new")
    );
    assert_eq!(
        changed_by(&lab, "h4"),
        ["cluster.json", "prometheus/prometheus.yaml"]
    );

    lab.run("cluster init prod --alias logs.example", "");
    lab.openssl("verify -CAfile prod/ca.crt -verify_hostname logs.example prod/h1/node.pem");

    for lost in [
        "secrets/cluster.secret",
        "secrets/authority.pem",
        "ca.crt",
        "cluster.json",
    ] {
        let path = lab.path("prod").join(lost);
        fs::rename(&path, lab.path("aside")).unwrap();
        let before = files(&lab.path("prod"));
        lab.try_run("cluster init prod h5", "")
            .assert_failed(&[lost]);
        assert_eq!(files(&lab.path("prod")), before);
        fs::rename(lab.path("aside"), path).unwrap();
    }
}

#[test]
fn the_id_of_a_removed_node_is_not_used_again() {
    let lab = Lab::alone();
    lab.run("cluster init prod h1 h2 h3 h4", "");
    let mut manifest: serde_json::Value =
        serde_json::from_str(&text(&lab, "prod/cluster.json")).unwrap();
    manifest["layout"]["nodes"].as_array_mut().unwrap().pop();
    lab.write("prod/cluster.json", manifest.to_string());
    assert_eq!(lab.json("cluster init prod h5")["nodes"][3]["id"], 5);
}

#[test]
fn the_certificates_of_an_interrupted_run_can_be_renewed() {
    let lab = Lab::alone();
    fs::create_dir(lab.path("prod")).unwrap();
    std::os::unix::fs::symlink("nowhere", lab.path("prod/h2")).unwrap();
    lab.try_run("cluster init prod h1 h2", "")
        .assert_failed(&["cannot write", "h2"]);
    fs::remove_file(lab.path("prod/h2")).unwrap();
    assert_eq!(changed_by(&lab, "h1 h2"), ["cluster.json"]);
    assert_eq!(
        changed_by(&lab, "--renew"),
        ["cluster.json", "h1/node.pem", "h2/node.pem"]
    );
}

#[test]
fn an_operators_config_provider_works_beside_that_of_the_passphrase() {
    let lab = Lab::alone();
    lab.run(
        "cluster init prod h1 --store s3://logs -c config.providers=env -c config.providers.env.class=EnvVarConfigProvider \
         -c remote.storage.secret.key=${env:KEY}",
        "",
    );
    lab.try_with(
        "node config --config-file prod/h1/server.properties",
        &[("KEY", "secret")],
        b"",
    )
    .succeeded();
}

#[test]
fn an_operators_intermediate_authority_signs_with_its_encrypted_key() {
    let lab = Lab::alone();
    let request = "req -x509 -newkey rsa:2048 -days 90 -addext keyUsage=critical,keyCertSign";
    lab.write("password", "a passphrase\n");
    lab.openssl(&format!(
        "{request} -nodes -subj /CN=Root -keyout root.key -out root.crt"
    ));
    lab.openssl(&format!(
        "{request} -passout file:password -subj /C=SE/CN=Team -CA root.crt -CAkey root.key -keyout team.key -out team.crt"
    ));
    lab.write("chain", text(&lab, "root.crt") + &text(&lab, "team.crt"));
    let init = |flags: &str| lab.try_run(&format!("cluster init prod h1 {flags}"), "");
    init("--ca-cert team.crt").assert_failed(&["append the root"]);
    init("--ca-key team.key").assert_failed(&["add --ca-cert"]);
    init("--ca-cert chain --ca-key team.key").assert_failed(&["--ca-password-file"]);
    init("--ca-cert root.crt --ca-key team.key --ca-password-file password")
        .assert_failed(&["does not belong"]);
    assert!(
        init("--ca-cert chain")
            .stderr()
            .contains("node.pem is missing")
    );
    init("--ca-key team.key --ca-password-file password").succeeded();
    lab.openssl(
        "verify -x509_strict -CAfile root.crt -untrusted prod/h1/node.pem prod/h1/node.pem",
    );
    assert!(!lab.path("prod/secrets/authority.pem").exists());
    init("--ca-key root.key --renew").succeeded();
    assert_eq!(
        text(&lab, "prod/h1/node.pem")
            .matches("BEGIN CERTIFICATE")
            .count(),
        1
    );

    lab.run("cluster init supplied h1 --ca-cert chain", "");
    lab.openssl("x509 -in prod/h1/node.pem -out supplied/h1/node.pem");
    assert!(
        lab.try_run("cluster init supplied", "")
            .stderr()
            .contains("no private key")
    );
    lab.openssl(&format!(
        "{request} -nodes -subj /DC=test/DC=corp -keyout corp.key -out corp.crt"
    ));
    lab.try_run(
        "cluster init corp h1 --ca-cert corp.crt --ca-key corp.key",
        "",
    )
    .assert_failed(&["repeated part"]);

    lab.run("cluster init other h1", "");
    init("--ca-cert other/ca.crt").assert_failed(&["another authority"]);
}

#[test]
fn one_node_serves_its_administrator_and_tells_others_why_not() {
    let lab = Lab::alone();
    add_node(&lab, "127.0.0.1");
    let mut node = spawn(&lab, "127.0.0.1");
    node.wait_until_ready().unwrap();
    let admin = |line| client(&lab, "prod/admin.properties", line);
    admin("produce greetings").succeeded();
    admin("doctor").succeeded();
    for line in ["broker list", "broker describe 1", "cluster status"] {
        assert!(
            admin(line).succeeded().contains(env!("CARGO_PKG_VERSION")),
            "{line}"
        );
    }
    client(&lab, "prod/clients/java.properties", "topic list").assert_failed(&["lacks a username"]);
    lab.run("cluster init staging 127.0.0.1", "");
    admin("topic list --tls-ca staging/ca.crt").assert_failed(&[
        "not trusted",
        "ottla prod CA",
        "ottla staging CA",
    ]);

    lab.run("cluster init prod --renew", "");
    assert_says(&node, &["new certificates are in use"]);
    assert_eq!(
        admin("consume greetings --from-beginning -n 1").succeeded(),
        "hello\n"
    );
}

/// macOS has only one loopback address.
#[cfg(target_os = "linux")]
#[test]
fn the_first_node_of_a_grown_cluster_waits_for_the_others_after_losing_its_disk() {
    let lab = Lab::alone();
    let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
    let admin = |line: &str| client(&lab, "prod/admin.properties", line).succeeded();
    let healthy_cluster = |count: usize| {
        admin(&format!(
            "cluster health --wait --brokers {count} --timeout 90s"
        ));
        let status: serde_json::Value =
            serde_json::from_str(&admin("cluster status --json")).unwrap();
        status["cluster_id"].as_str().unwrap().to_owned()
    };
    add_node(&lab, hosts[0]);
    let alone = spawn(&lab, hosts[0]);
    let id = healthy_cluster(1);
    add_node(&lab, hosts[1]);
    add_node(&lab, hosts[2]);
    let second = spawn(&lab, hosts[1]);
    let third = spawn(&lab, hosts[2]);
    crate::lab::until_answer(
        || client(&lab, "prod/admin.properties", "doctor").stdout(),
        |said| said.contains("on broker 1: its settings name no other node"),
    );
    alone.stop().unwrap();
    let nodes = [spawn(&lab, hosts[0]), second, third];
    assert_eq!(healthy_cluster(3), id);

    for node in nodes {
        node.kill().unwrap();
    }
    fs::remove_dir_all(lab.path(hosts[0])).unwrap();
    let first = spawn(&lab, hosts[0]);
    assert_says(&first, &["this node has no cluster yet"]);
    let _others = [spawn(&lab, hosts[1]), spawn(&lab, hosts[2])];
    assert_eq!(healthy_cluster(3), id);
}
