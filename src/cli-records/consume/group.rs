//! `ottla consume --group`: reads as a member of a group.
//!
//! Whatever stops the reading, the command commits the offsets of the printed records and leaves
//! the group. A second signal aborts these steps.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use ottla_cli_base::say;
use ottla_cli_base::stops::Stops;
use ottla_client::{At, Client, Isolation, Metadata, Said, message};

use super::Options;
use super::cursor::{Cursor, Key};
use super::discovery::Discovery;
use super::position::StartAt;
use super::printer::Printer;
use super::reader::{Progress, Reader, pause};
use super::session::{MembershipOptions, Session};

impl Options {
    /// Where the group starts in partitions for which it has no committed offset.
    pub(super) fn reset(&self) -> Result<At> {
        match self.start_at() {
            StartAt::Start => Ok(At::Earliest),
            StartAt::End => Ok(At::Latest),
            _ => bail!(
                "with --group, reading continues from the group's offsets: --offset can only be \
                 start or end, for partitions without one; `ottla group reset-offsets` moves the \
                 others"
            ),
        }
    }
}

pub(super) async fn run(
    options: &Options,
    group: &str,
    client: Client,
    metadata: Metadata,
    discovery: Option<Discovery>,
    printer: &mut Printer,
) -> Result<()> {
    let membership = MembershipOptions {
        group: group.to_owned(),
        topics: options.topics.clone(),
        reset: options.reset()?,
        isolation: options.level(),
        is_bounded: options.exit,
    };
    let mut reader = Reader::of_member(client, options.level(), metadata, membership.reset)
        .with_discovery(discovery);
    let mut session = Session::new(options.connect.client()?, membership);
    let mut signals = Stops::listen()?;
    let outcome = read(&mut reader, &mut session, printer, &mut signals).await;
    let finished = tokio::select! {
        finished = session.finish(&mut reader) => finished,
        () = signals.next() => bail!("interrupted before the final offset commit was confirmed; the last records may be read again"),
    };
    // Return the error that stopped the reading, and print a shutdown error as a warning.
    match (outcome, finished) {
        (Err(error), Err(also)) => {
            say(&format!("warning: {}", message(&also)));
            Err(error)
        }
        (outcome, finished) => outcome.and(finished),
    }
}

/// Moves the cursors to where the group would continue, without joining it. An offset outside of
/// the log counts as none.
pub(super) async fn resume(
    client: &mut Client,
    group: &str,
    cursors: &mut BTreeMap<Key, Cursor>,
) -> Result<()> {
    let keys: Vec<_> = cursors
        .keys()
        .map(|(topic, index)| (topic.to_string(), *index))
        .collect();
    let committed = client.committed(group).await?;
    let level = Isolation::ReadUncommitted;
    let starts = client.all_offsets(&keys, At::Earliest, level).await?;
    let ends = client.all_offsets(&keys, At::Latest, level).await?;
    for (key, cursor) in keys.iter().zip(cursors.values_mut()) {
        let offset = match committed.get(key) {
            Some(Ok(Some(committed))) => committed.offset,
            Some(Err(code)) => bail!("{}-{}: {}", key.0, key.1, Said(*code)),
            Some(Ok(None)) | None => continue,
        };
        if let Some(Some(start)) = starts.get(key)
            && let Some(Some(end)) = ends.get(key)
            && (*start..=*end).contains(&offset)
        {
            cursor.position = offset;
        }
    }
    Ok(())
}

async fn read(
    reader: &mut Reader,
    session: &mut Session,
    printer: &mut Printer,
    signals: &mut Stops,
) -> Result<()> {
    loop {
        reader.start_round();
        if printer.is_full() || session.is_done(reader) {
            return Ok(());
        }
        session.act(reader);
        reader.send_due_requests();
        let wake_at = session.wake_at().min(reader.wake_at());
        tokio::select! {
            response = reader.next() => {
                let mut progress = Progress::new();
                let outcome = reader.settle(response, printer, &mut progress);
                session.follow(progress);
                outcome?;
            }
            done = session.next() => session.settle(done, reader)?,
            () = pause(wake_at) => {}
            () = signals.next() => return Ok(()),
        }
    }
}
