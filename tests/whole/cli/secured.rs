//! A node with TLS, logins and an authorizer, and commands that log in to it.

use serde_json::Value;

use crate::lab::Lab;
use crate::lab::run::Done;
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER};

/// The flags of the first administrator.
pub(crate) const ADMIN: &str = "--tls-ca ca.pem --user admin --password-file admin.txt";

/// A `SASL_SSL` listener with an authorizer, once its administrator can log in.
pub(crate) fn secured(settings: &[&str]) -> Lab {
    let mut lab = Lab::alone().with_keys();
    let own = [AUTHORIZER, ADMINISTRATOR, "offsets.topic.num.partitions=1"];
    lab.listen("SASL_SSL", &[&own, settings].concat());
    lab.admin("cluster health --wait");
    lab
}

impl Lab {
    pub(crate) fn try_admin(&self, line: &str, input: &str) -> Done {
        self.try_with(&format!("{line} {ADMIN}"), &[], input.as_bytes())
    }

    #[track_caller]
    pub(crate) fn admin(&self, line: &str) -> String {
        self.try_admin(line, "").succeeded()
    }

    #[track_caller]
    pub(crate) fn admin_json(&self, line: &str) -> Value {
        serde_json::from_str(&self.admin(&format!("{line} --json"))).unwrap()
    }

    pub(crate) fn try_as(&self, user: &str, password: &str, line: &str, input: &str) -> Done {
        let line = format!("{line} --tls-ca ca.pem --user {user}");
        self.try_with(&line, &[("OTTLA_PASSWORD", password)], input.as_bytes())
    }
}

/// The rows of a table, with one blank between the cells.
pub(crate) fn rows(table: &str) -> Vec<String> {
    let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    table.lines().skip(1).map(row).collect()
}
