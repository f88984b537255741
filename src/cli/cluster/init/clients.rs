//! The files with which the administrator, applications and Prometheus connect.

use anyhow::Result;
use ottla_cli_base::output::joined;

use super::directory::Directory;
use super::keys::{self, Keys, TRUST_STORE};
use super::layout::Layout;
use super::properties::Properties;

pub(super) const ADMIN: &str = "admin.properties";
pub(super) const APPLICATIONS: &str = "clients";
pub(super) const PROMETHEUS: &str = "prometheus";
pub(super) const PROMETHEUS_PASSWORD: &str = "prometheus/password";

const MECHANISM: &str = "SCRAM-SHA-512";
const ADD_LOGIN: &str = "Add the login of a user from `ottla user create`:";

pub(super) fn generate(directory: &mut Directory, layout: &Layout, keys: &Keys<'_>) -> Result<()> {
    // Clients learn of further nodes from these, so their files stay the same as the cluster grows.
    let addresses: Vec<_> = layout
        .voters()
        .iter()
        .map(|it| it.address(it.port))
        .collect();
    let bootstrap = joined(&addresses);
    let trust_store = keys.authority.trust_store();

    let mut admin = java(&bootstrap, &trust_store);
    admin.section("This user may do anything.");
    admin.set(
        "sasl.jaas.config",
        jaas("admin", keys.admin_password.expose()),
    );
    directory.generate(ADMIN, admin.to_string())?;

    let mut application = java(&bootstrap, &trust_store);
    application.section(&format!(
        "{ADD_LOGIN}\n#sasl.jaas.config={}",
        jaas("USER", "PASSWORD")
    ));
    directory.generate(
        &format!("{APPLICATIONS}/java.properties"),
        application.to_string(),
    )?;
    directory.generate(
        &format!("{APPLICATIONS}/librdkafka.properties"),
        librdkafka(&bootstrap),
    )?;
    directory.generate(
        &format!("{APPLICATIONS}/{TRUST_STORE}"),
        trust_store.clone(),
    )?;

    keys::secret(directory, PROMETHEUS_PASSWORD)?;
    directory.generate(&format!("{PROMETHEUS}/prometheus.yaml"), prometheus(layout))?;
    directory.generate(&format!("{PROMETHEUS}/{TRUST_STORE}"), trust_store)
}

fn connection(comment: &str, bootstrap: &str) -> Properties {
    let mut file = Properties::default();
    file.section(comment);
    file.set("bootstrap.servers", bootstrap);
    file.set("security.protocol", "SASL_SSL");
    file.set("sasl.mechanism", MECHANISM);
    file
}

fn java(bootstrap: &str, trust_store: &str) -> Properties {
    let mut file = connection(
        "For the Java client from 2.7 on, and for --command-config of ottla and of Kafka's scripts.",
        bootstrap,
    );
    file.set("ssl.truststore.type", "PEM");
    file.set("ssl.truststore.certificates", trust_store);
    file
}

fn jaas(user: &str, password: &str) -> String {
    let password = password.replace('\\', r"\\").replace('"', "\\\"");
    format!(
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";"#
    )
}

/// The configuration files of librdkafka cannot escape the line breaks of a certificate, so this
/// one refers to the trust store by its path.
fn librdkafka(bootstrap: &str) -> String {
    let mut file = connection(
        "For librdkafka, the clients that are built on it, and `kcat -F`.",
        bootstrap,
    );
    file.section(
        "The file beside this one. Write its full path, unless the client runs in this directory.",
    );
    file.set("ssl.ca.location", TRUST_STORE);
    file.section(&format!(
        "{ADD_LOGIN}\n#sasl.username=USER\n#sasl.password=PASSWORD"
    ));
    file.to_string()
}

fn prometheus(layout: &Layout) -> String {
    let targets: Vec<_> = layout
        .nodes
        .iter()
        .map(|it| it.address(it.http_port))
        .collect();
    format!(
        r"# Run Prometheus with this file, or copy the job into your own. Paths start at the directory of the file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
# Copy docs/deploy/monitoring/alerts.yaml here.
rule_files: [alerts*.yaml]
scrape_configs:
  - job_name: ottla
    scheme: https
    tls_config: {{ca_file: {TRUST_STORE}}}
    basic_auth: {{username: prometheus, password_file: password}}
    static_configs:
      - targets: &nodes {targets:?}
        labels: {{page: node}}
      - targets: *nodes
        labels: {{page: partitions, __metrics_path__: /metrics/partitions}}
"
    )
}
