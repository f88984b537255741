//! Stores a broker's chronicle in one of its data directories (docs/formats/history.md). Losing the
//! file loses only charts.

use std::io;
use std::path::PathBuf;

use ottla_storage::fs::{self, StdFs};
use serde::{Deserialize, Serialize};

use crate::broker::Broker;
use crate::metadata::feature::Feature;
use crate::monitor::chronicle::Chronicle;

const NAME: &str = "history.json";
const VERSION: u32 = 1;
const BYTES_MAX: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
struct Content<T> {
    version: u32,
    history: T,
}

/// Reads the newest copy. There are several only if a directory has been full or offline.
pub(super) fn load(broker: &Broker) -> Chronicle {
    let dirs = broker.replicas.directories().iter();
    let paths = dirs
        .filter(|dir| broker.replicas.answers(dir))
        .map(|dir| dir.path().join(NAME));
    let dated = |path: PathBuf| Some((path.metadata().ok()?.modified().ok()?, path));
    let Some((_, path)) = paths.filter_map(dated).max() else {
        return Chronicle::default();
    };
    let read = fs::read_all(&StdFs, &path, BYTES_MAX).and_then(|bytes| decode(&bytes));
    read.unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the stored history, so this broker's charts start empty");
        Chronicle::default()
    })
}

pub(super) fn save(broker: &Broker, history: &Chronicle) {
    if !broker.metadata.load().supports(Feature::History) {
        return;
    }
    let mut dirs = broker.replicas.directories().iter();
    let Some(dir) = dirs.find(|dir| broker.replicas.answers(dir) && !dir.is_disk_full()) else {
        return;
    };
    let path = dir.path().join(NAME);
    if let Err(error) = encode(history).and_then(|bytes| fs::replace(&StdFs, &path, &bytes)) {
        tracing::warn!(path = %path.display(), %error, "cannot store the history, so a restart will leave a gap in the charts");
    }
}

fn encode(history: &Chronicle) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&Content {
        version: VERSION,
        history,
    })?)
}

fn decode(bytes: &[u8]) -> io::Result<Chronicle> {
    let content: Content<Chronicle> = serde_json::from_slice(bytes)?;
    if content.version != VERSION {
        return Err(io::Error::other("a newer release has written the file"));
    }
    Ok(content.history)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = concat!(
        r#"{"version":1,"history":{"sampled_ms":600000,"is_stopped":true,"#,
        r#""broker":{"tracks":{"bytes_in":{"hour":[[39,2,5.0]],"day":[[2,1,10.0]]}},"first":0,"last":40,"last_busy":40},"#,
        r#""topics":{"subjects":{},"last_crowded":7},"#,
        r#""readers":{"subjects":{"g/t":{"tracks":{},"first":39,"last":40,"last_busy":0}},"last_crowded":null},"#,
        r#""events":{"starts":[{"broker":1,"kind":"crash","since_ms":1,"until_ms":2,"problem":null}],"problems":[]}}}"#,
    );

    #[test]
    fn version_1_keeps_its_form_and_another_version_is_refused() {
        let history = decode(GOLDEN.as_bytes()).unwrap();
        assert_eq!(encode(&history).unwrap(), GOLDEN.as_bytes());
        assert!(decode(GOLDEN.replacen('1', "2", 1).as_bytes()).is_err());
    }
}
