//! Lets the many short requests of one verification use the same connections to the source.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::Result;
use ottla_broker::Broker;
use ottla_metadata::mirror::Mirror;
use ottla_platform::sync::Mutex;
use ottla_runtime::task;

use crate::source::Source;

const KEPT_FOR: Duration = Duration::from_secs(30);

/// The source that was last connected to, with the mirror whose addresses and login were used.
#[derive(Clone, Default)]
pub(crate) struct SharedSource(Arc<Mutex<Weak<(Mirror, Source)>>>);

impl SharedSource {
    pub(crate) async fn connect(&self, broker: &Broker, mirror: &Mirror) -> Result<Source> {
        let kept = self.0.lock().upgrade();
        if let Some((_, source)) = kept.as_deref().filter(|(known, _)| known == mirror) {
            return Ok(source.clone());
        }
        let mut source = Source::of(broker, mirror)?;
        source.metadata(Some(&[])).await?;
        let kept = Arc::new((mirror.clone(), source.clone()));
        *self.0.lock() = Arc::downgrade(&kept);
        task::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            drop(kept);
        });
        Ok(source)
    }
}
