//! An object store's prefix in memory, and the unreliable link to it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ottla_remote::name::Name;
use ottla_remote::{Error, Listed, Listing, Result, Store, async_trait};

use super::executor::{Executor, Owner};

const TIMEOUT_MS: i64 = 300;
/// A late request may be overtaken by several elections and sweeps.
pub(super) const LATE_MS_MAX: i64 = 5_000;

#[derive(Default)]
pub(super) struct Prefix {
    pub(super) objects: RefCell<BTreeMap<String, Bytes>>,
    /// The names of the deleted objects, oldest first.
    pub(super) deleted: RefCell<Vec<String>>,
    /// Whether listings show exactly the objects that exist.
    pub(super) is_exact: Cell<bool>,
    /// Whether a sweep has missed some of the objects that it should have deleted.
    pub(super) has_leftovers: Cell<bool>,
    /// Whether a cluster was restored from it.
    pub(super) is_origin: Cell<bool>,
    /// Whether the store refuses to delete a third of the objects.
    pub(super) is_locked: Cell<bool>,
}

#[derive(Clone)]
pub(super) struct Link {
    pub(super) sim: Rc<Executor>,
    pub(super) prefix: Rc<Prefix>,
    /// The audit reads without faults and without waiting.
    pub(super) is_direct: bool,
}

impl Link {
    fn fault(&self, kind: &'static str) -> bool {
        !self.is_direct && self.sim.fault(kind)
    }

    async fn travel(&self) -> Result<()> {
        if !self.is_direct {
            self.sim
                .sleep(self.sim.below(if self.fault("request delayed") {
                    TIMEOUT_MS
                } else {
                    10
                }))
                .await;
        }
        if self.fault("request answered with 503") {
            return Err(Error::Store("503".to_owned()));
        }
        if self.fault("request dropped") {
            self.time_out().await
        } else {
            Ok(())
        }
    }

    async fn time_out(&self) -> Result<()> {
        self.sim.sleep(TIMEOUT_MS).await;
        Err(Error::Store("timeout".to_owned()))
    }

    /// Each direction flips its own four bits of a byte, because no check can notice a download
    /// that undoes an upload's damage.
    fn damage(
        &self,
        bytes: Bytes,
        lowest_bit: u8,
        cut: &'static str,
        flipped: &'static str,
    ) -> Bytes {
        if self.fault(cut) {
            bytes.slice(..self.sim.index(bytes.len()))
        } else if !bytes.is_empty() && self.fault(flipped) {
            let mut copy = bytes.to_vec();
            copy[self.sim.index(bytes.len())] ^= lowest_bit << self.sim.below(4);
            copy.into()
        } else {
            bytes
        }
    }

    /// Sometimes returns another object of the same size. That object has another number, because
    /// an intact twin would hide an upload's damage from any check.
    fn confuse(&self, name: &str, bytes: Bytes) -> Bytes {
        if !self.fault("download returns another object") {
            return bytes;
        }
        let objects = self.prefix.objects.borrow();
        let number = |name: &str| Name::parse(name).map(|it| it.number);
        let alike: Vec<_> = objects
            .iter()
            .filter(|(other, it)| it.len() == bytes.len() && number(other) != number(name))
            .collect();
        alike
            .get(self.sim.index(alike.len()))
            .map_or(bytes, |(_, it)| Bytes::clone(it))
    }

    /// Changes the prefix now, or after the caller has timed out.
    async fn write(
        &self,
        late: &'static str,
        change: impl FnOnce(&Prefix) + 'static,
    ) -> Result<()> {
        self.sim.check(
            !self.prefix.is_origin.get(),
            "B2",
            format_args!("a restored cluster writes to the old prefix"),
        );
        self.travel().await?;
        if !self.fault(late) {
            change(&self.prefix);
            return Ok(());
        }
        let Self { sim, prefix, .. } = self.clone();
        self.sim.spawn(Owner::Network, async move {
            sim.sleep(sim.below(LATE_MS_MAX)).await;
            change(&prefix);
        });
        self.time_out().await
    }

    fn listing(&self, directory: &str) -> Vec<Result<Listed>> {
        let objects = self.prefix.objects.borrow();
        let is_inside = |name: &&String| name.starts_with(directory);
        let mut names: Vec<_> = objects.keys().filter(is_inside).cloned().collect();
        // Nothing else can reveal a stamp or a backup that the metadata do not know.
        let is_evidence = directory.starts_with("backups") || directory.starts_with("sweeps");
        if !is_evidence && !self.prefix.is_exact.get() && self.fault("listing hides objects") {
            names.retain(|_| self.sim.below(3) > 0);
            self.prefix.has_leftovers.set(true);
        }
        if !directory.starts_with("sweeps")
            && !self.prefix.is_exact.get()
            && self.fault("listing shows deleted objects")
        {
            names.extend(
                self.prefix
                    .deleted
                    .borrow()
                    .iter()
                    .filter(is_inside)
                    .cloned(),
            );
        }
        if self.fault("listing repeats objects out of order") {
            names.extend_from_within(self.sim.index(names.len())..);
            names.reverse();
        }
        let mut listing: Vec<_> = names
            .into_iter()
            .map(|name| Ok(Listed { name, size: 1 }))
            .collect();
        if self.fault("listing breaks off") {
            listing.insert(
                self.sim.index(listing.len()),
                Err(Error::Store("reset".to_owned())),
            );
        }
        listing
    }
}

#[async_trait(?Send)]
impl Store for Link {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        if self.fault("upload acknowledged but not stored") {
            return Ok(());
        }
        let name = name.to_owned();
        let bytes = self.damage(bytes, 0x01, "upload cut", "bit flipped in an upload");
        self.write("upload lands late", |prefix| {
            drop(prefix.objects.borrow_mut().insert(name, bytes));
        })
        .await
    }

    async fn get(&self, name: &str, take: &mut dyn FnMut(Bytes) -> bool) -> Result<()> {
        self.travel().await?;
        let bytes = self
            .prefix
            .objects
            .borrow()
            .get(name)
            .cloned()
            .ok_or_else(|| Error::Missing(name.to_owned()))?;
        let mut bytes = self.damage(
            self.confuse(name, bytes),
            0x10,
            "download cut",
            "bit flipped in a download",
        );
        while !bytes.is_empty() && take(bytes.split_to(bytes.len().min(200))) {}
        Ok(())
    }

    fn list(&self, directory: &str) -> Listing {
        let this = self.clone();
        let directory = format!("{directory}/");
        let listing = async move {
            stream::iter(match this.travel().await {
                Ok(()) => this.listing(&directory),
                Err(error) => vec![Err(error)],
            })
        };
        listing.flatten_stream().boxed_local()
    }

    async fn delete(&self, mut names: Vec<String>) -> Result<()> {
        let is_locked = |name: &mut String| {
            self.prefix.is_locked.get() && name.bytes().map(u32::from).sum::<u32>() % 3 == 0
        };
        let refused: Vec<_> = names.extract_if(.., is_locked).collect();
        self.sim.count_if(!refused.is_empty(), "deletion refused");
        let has_records = names
            .iter()
            .chain(&refused)
            .any(|it| it.starts_with("tier"));
        let is_partial = self.fault("deletion fails for some objects");
        names.retain(|_| !is_partial || self.sim.below(2) == 0);
        self.prefix
            .has_leftovers
            .update(|it| it || (has_records && (is_partial || !refused.is_empty())));
        let delete = |prefix: &Prefix| {
            let existing = names
                .into_iter()
                .filter(|it| prefix.objects.borrow_mut().remove(it).is_some());
            prefix.deleted.borrow_mut().extend(existing);
        };
        self.write("deletion lands late", delete).await?;
        if is_partial {
            self.time_out().await
        } else if !refused.is_empty() {
            Err(Error::Refused {
                names: refused,
                reason: "it is locked".to_owned(),
            })
        } else {
            Ok(())
        }
    }

    async fn pause(&self, time: Duration) {
        if !self.is_direct {
            self.sim
                .sleep(time.as_millis().try_into().unwrap_or(0))
                .await;
        }
    }

    fn nonce(&self) -> u64 {
        self.sim.rng.borrow_mut().next_u64()
    }
}
