//! A reader's requests other than fetches: the leaders of its partitions, and the start and end
//! offsets of their logs.

use anyhow::{Context, Result};
use ottla_client::{At, Client, ClientError, Isolation, Metadata, Topics};

use super::cursor::Span;
use super::fetch::Wanted;

/// The metadata, and the client that knows the brokers in it.
pub(super) type Listed = Result<(Client, Metadata), ClientError>;

/// Lists the named topics, or all if `names` is `None`.
pub(super) async fn list(mut client: Client, names: Option<Vec<String>>) -> Listed {
    let topics = match &names {
        Some(names) => Topics::Named {
            names,
            may_create: false,
        },
        None => Topics::All,
    };
    let metadata = client.metadata(topics).await?;
    Ok((client, metadata))
}

/// Returns the start and end offsets of the log. Retries transient errors until the client's
/// timeout.
pub(super) async fn span(
    mut client: Client,
    wanted: &Wanted,
    isolation: Isolation,
) -> Result<Span> {
    let key = [(wanted.topic.to_string(), wanted.partition)];
    let mut query = async |at| {
        let offsets = client.all_offsets(&key, at, isolation).await?;
        let mut offsets = offsets.into_values().flatten();
        offsets.next().context("the broker returned no offset")
    };
    Ok(Span {
        start: query(At::Earliest).await?,
        end: query(At::Latest).await?,
    })
}
