//! Secured nodes as real processes: TLS, logins, quotas, the audit log, and what strangers get.

mod administration;
mod certificates;
mod console;
mod logins;
mod quotas;
mod sasl;
mod strangers;

use crate::lab::Lab;
use crate::lab::secured::ADMINISTRATOR;

/// One node with an administrator and a listener of `protocol`.
fn secured(protocol: &str, settings: &[&str]) -> Lab {
    let mut lab = Lab::alone().with_keys();
    listen(&mut lab, protocol, settings);
    lab
}

/// As [`Lab::listen`], with an administrator. Failed logins are answered without the usual delay.
fn listen(lab: &mut Lab, protocol: &str, settings: &[&str]) {
    let own = [ADMINISTRATOR, "connection.failed.authentication.delay.ms=1"];
    lab.listen(protocol, &[&own, settings].concat());
}
