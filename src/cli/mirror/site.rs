//! The requests about a whole cluster that are sent as mirror orders: its read-only state and the
//! export of its users.

use anyhow::{Context as _, Result, anyhow};
use ottla_cli_base::output::printable;
use ottla_client::mirror::{Inventory, Order};
use ottla_client::{Client, ClientError};

use super::explain;

pub(crate) async fn inventory(client: &mut Client) -> Result<Inventory> {
    let inventory = client.inventory().await.map_err(explain)?;
    inventory.context(
        "the cluster does not support standbys, so it is Apache Kafka or an older ottla: check the address, or upgrade it",
    )
}

/// Sends an order that names no mirror, and prints the broker's notes. Such an order can safely be
/// repeated.
pub(crate) async fn order(client: &mut Client, order: &Order) -> Result<()> {
    let answer = client.manage_mirror("", order).await;
    let receipt = answer.map_err(|error| match error {
        ClientError::Timeout { .. } | ClientError::Closed { .. } => {
            anyhow!("{error}; the change may have taken effect, so run the command again")
        }
        _ => explain(error),
    })?;
    for note in &receipt.notes {
        ottla_cli_base::say(&format!("note: {}", printable(note)));
    }
    Ok(())
}
