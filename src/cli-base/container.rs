//! The command line inside ottla's container image, where it can ask the container's own node.

use std::io::Write as _;

use anyhow::{Context as _, Result, bail};
use ottla_client::container::OwnNode;
use ottla_config::source::container::is_inside;

use crate::output::{Stdout, classify};

/// The address of the broker that runs in this container, if there is one.
pub fn own_broker() -> Option<String> {
    if !is_inside() {
        return None;
    }
    OwnNode::ask().ok()?.bootstrap
}

/// `ottla node ready`. It fails with the exit code 1 instead of 10, as Docker requires of a health
/// check.
pub fn check_ready() -> Result<()> {
    if !is_inside() {
        bail!(
            "this command works only in ottla's container image: elsewhere, ask /readyz on the node's HTTP port"
        );
    }
    let node =
        OwnNode::ask().context("no node answers in this container; see the container's log")?;
    if !node.is_ready {
        bail!("the node is not ready: {}", node.status);
    }
    let mut out = Stdout::lock();
    writeln!(out, "ready")
        .and_then(|()| out.flush())
        .map_err(classify)
}
