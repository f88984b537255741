//! Mirrors: copies of another cluster's topics that keep every offset (decision 0037).
//!
//! - A mirror's state is stored in the metadata. This crate holds only state that it can rebuild.
//! - The local leader of each partition copies its records (`copier`). One broker copies everything
//!   else (`sync`). An operator's command is executed by the broker that receives it (`orders`).
//! - A `standby` is a mirror that copies a whole cluster exactly. `site` is the other end: this
//!   cluster as a source.
//! - All of it runs on one thread, which starts with the first mirror or request.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod complete;
mod create;
mod failover;
mod history;
mod local;
mod orders;
mod origin;
mod partition;
mod position;
mod problems;
mod records;
mod selection;
mod site;
mod source;
mod standby;
mod status;
mod sync;

pub use selection::selects;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use arc_swap::ArcSwap;
use ottla_broker::Broker;
use ottla_broker::duty::broker_in_charge;
use ottla_broker::findings::FindingsFile;
use ottla_broker::mirrors::{Asked, Call};
use ottla_metadata::mirror::{Mirror, MirrorState};
use ottla_metadata::{ImageVersion, MetadataImage};
use ottla_quorum::{AddressRoster, Carriers};
use ottla_runtime::task;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::failover::{late_writes, orphans};
use self::records::copier::Copier;
use self::records::{contradiction, donor};
use self::sync::users;
use local::Local;
use status::Scope;
use sync::Findings;

pub use status::{BrokerReport, PartitionReport};

/// This broker's latest reports, from which the monitor takes its metrics.
pub type Reports = ArcSwap<Vec<BrokerReport>>;

const REPORT_EVERY: Duration = Duration::from_secs(2);
/// Metadata changes that arrive within this time are processed together.
const CHANGES_WITHIN: Duration = Duration::from_millis(50);
/// The maximum number of requests queued for the thread. Each connection has at most one request in
/// flight.
const CALLS_MAX: usize = 64;
/// The maximum length of an error message in characters, so that it fits in a protocol string.
const REASON_LENGTH_MAX: usize = 8000;

/// `Client::inventory` recognises this error message by the word "scope".
const UNKNOWN_SCOPE: &str =
    "the request has an unknown scope: use the same release of `ottla` as the brokers";

/// The mirrors of one node, before their thread has started.
pub struct Mirrors {
    local: Local,
    reports: Arc<Reports>,
    calls: mpsc::Receiver<Call>,
    first_call: Option<Call>,
}

impl Mirrors {
    pub fn new(
        broker: &Arc<Broker>,
        roster: &AddressRoster,
        reports: Arc<Reports>,
        incarnation: String,
    ) -> Self {
        let (sender, calls) = mpsc::channel(CALLS_MAX);
        broker.mirrors.get_or_init(|| sender);
        let carriers = || Carriers::new(roster.clone(), &broker.security.to_quorum);
        let local = Local::new(broker.clone(), incarnation, carriers);
        Self {
            local,
            reports,
            calls,
            first_call: None,
        }
    }

    /// Returns once there is a mirror or a request.
    pub async fn needed(&mut self) {
        let mut applied = self.local.broker.applied.subscribe();
        let has_work = |image: &MetadataImage| {
            image.mirrors().iter().next().is_some() || !orphans::mirrors(image).is_empty()
        };
        while self.first_call.is_none() && !has_work(&self.local.image()) {
            tokio::select! {
                call = self.calls.recv() => self.first_call = call,
                _ = applied.changed() => {}
            }
        }
    }

    /// Runs until the future is dropped. Must be called inside a `LocalSet`.
    ///
    /// The future is boxed, so that its code is compiled in this crate (decision 0030).
    pub fn run(self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(self.serve())
    }

    async fn serve(mut self) {
        let mut applied = self.local.broker.applied.subscribe();
        let mut file = FindingsFile::load(&self.local.broker, late_writes::FILE).await;
        let agent = Rc::new(Agent {
            late_writes: RefCell::new(file.saved.clone()),
            local: self.local,
            running: RefCell::default(),
            orphaned: RefCell::default(),
            followed_version: Cell::default(),
            described: Notify::new(),
        });
        let serve = async {
            let mut next = self.first_call;
            loop {
                if let Some(call) = next {
                    task::spawn_local(agent.clone().answer(call));
                }
                next = self.calls.recv().await;
            }
        };
        let follow = async {
            let mut reporter = agent.local.broker.problem_list().reporter();
            loop {
                let reports = agent.reports(None, Scope::Broker).await;
                let pause = if reports.is_empty() {
                    Duration::MAX
                } else {
                    REPORT_EVERY
                };
                let late = late_writes::update(
                    &agent.late_writes.borrow(),
                    &agent.local.image(),
                    &reports,
                );
                agent.late_writes.replace(late.clone());
                file.save(late).await;
                problems::publish(&reports, &agent.local.image(), &mut reporter);
                self.reports.store(Arc::new(reports));
                tokio::select! {
                    _ = applied.changed() => sleep(CHANGES_WITHIN).await,
                    () = agent.described.notified() => {}
                    () = sleep(pause) => {}
                }
            }
        };
        tokio::join!(serve, follow, donor::run(agent.local.broker.clone()));
    }
}

/// The state of the thread.
struct Agent {
    local: Local,
    running: RefCell<BTreeMap<Arc<str>, Running>>,
    orphaned: RefCell<BTreeMap<Arc<str>, Orphaned>>,
    /// The metadata version that the replicas had applied when `running` was last updated.
    followed_version: Cell<ImageVersion>,
    /// Notified when this broker is asked about its mirrors, so that its list of problems does not
    /// lag behind `mirror status`.
    described: Notify,
    late_writes: RefCell<late_writes::Ranges>,
}

/// This broker's work for one mirror.
struct Running {
    /// The mirror as it was when the tasks were started.
    mirror: Arc<Mirror>,
    is_standby: bool,
    is_halted: bool,
    copier: Rc<Copier>,
    copying: JoinSet<()>,
    /// Set only on the broker that runs the mirror's sync.
    syncing: Option<(Rc<RefCell<Findings>>, JoinSet<()>)>,
}

/// This broker's work for the restored copies of one deleted mirror.
#[derive(Default)]
struct Orphaned {
    /// This copier's lanes copy nothing. They only report their log end offsets.
    copier: Rc<Copier>,
    /// Set only on the one broker that promotes the copies.
    promoting: Option<JoinSet<()>>,
}

impl Agent {
    fn follow_orphans(&self, image: &MetadataImage, is_in_charge: bool) {
        let names = orphans::mirrors(image);
        let mut all = self.orphaned.borrow_mut();
        all.retain(|name, _| names.contains(&**name));
        for name in names {
            let orphaned = all.entry(name.into()).or_default();
            orphaned
                .copier
                .follow(&self.local.broker, image, name, &orphans::without_source());
            if orphaned.promoting.is_some() != is_in_charge {
                orphaned.promoting =
                    is_in_charge.then(|| task(orphans::run(self.local.clone(), name.into())));
            }
        }
    }

    /// Starts and stops tasks to match the current metadata.
    fn follow(&self) {
        let applied = *self.local.broker.applied.borrow();
        if self.followed_version.replace(applied) == applied {
            return;
        }
        let image = self.local.image();
        let mut all = self.running.borrow_mut();
        let is_syncing = broker_in_charge(&image) == Some(self.local.broker.id);
        self.follow_orphans(&image, is_syncing);
        all.retain(|name, _| image.mirrors().find(name).is_some());
        for (name, mirror) in image.mirrors().iter() {
            let is_standby = image.mirrors().is_standby(name);
            let running = all.entry(name.clone()).or_insert_with(|| Running {
                mirror: mirror.clone(),
                is_standby,
                is_halted: false,
                copier: Rc::default(),
                copying: JoinSet::new(),
                syncing: None,
            });
            let mut findings = Findings::default();
            let has_changed =
                running.is_standby != is_standby || !runs_alike(&running.mirror, mirror);
            // Restart the sync once an operator has resolved a halt, so that the status no longer
            // shows the last sync's problem.
            let is_halted = history::standing(&image, name).is_contradicted
                || contradiction::halt(&image, name).is_some();
            let is_released = std::mem::replace(&mut running.is_halted, is_halted) && !is_halted;
            if running.copying.is_empty() || has_changed || is_released {
                running.is_standby = is_standby;
                running.mirror = mirror.clone();
                running.copying = task(
                    running
                        .copier
                        .clone()
                        .run(self.local.broker.clone(), mirror.clone()),
                );
                // Keep the last sync's result only if the mirror is paused. After any other change,
                // `status --wait` has to wait for a sync with the new options.
                let before = running
                    .syncing
                    .take()
                    .filter(|_| mirror.state == MirrorState::Paused);
                if let Some((before, _)) = before {
                    let before = &before.borrow().status;
                    findings.status.synced_at_ms = before.synced_at_ms;
                    findings.status.offsets_confirmed = before.offsets_confirmed;
                }
            }
            running
                .copier
                .follow(&self.local.broker, &image, name, mirror);
            if running.syncing.is_some() != is_syncing {
                running.syncing = is_syncing.then(|| {
                    findings.late_writes =
                        late_writes::recall(&self.late_writes.borrow(), &image, name);
                    let findings = Rc::new(RefCell::new(findings));
                    let work = sync::run(
                        self.local.clone(),
                        name.clone(),
                        mirror.clone(),
                        findings.clone(),
                    );
                    (findings, task(work))
                });
            }
        }
    }

    async fn reports(&self, only: Option<&str>, scope: Scope) -> Vec<BrokerReport> {
        self.follow();
        let mut wanted = Vec::new();
        for (name, running) in &*self.running.borrow() {
            if only.is_none_or(|only| *only == **name) {
                let findings = running.syncing.as_ref().map(|(it, _)| it.borrow().clone());
                wanted.push((name.to_string(), running.copier.clone(), findings));
            }
        }
        for (name, orphaned) in &*self.orphaned.borrow() {
            if only == Some(name) {
                wanted.push((name.to_string(), orphaned.copier.clone(), None));
            }
        }
        let mut reports = Vec::new();
        for (mirror, copier, findings) in wanted {
            let (sync, late_writes) = findings.map(|it| (it.status, it.late_writes)).unzip();
            let mut partitions = Vec::new();
            for lane in copier.lanes() {
                partitions.push(lane.report(scope).await);
            }
            let bytes = copier.bytes.get();
            let late_writes = late_writes.unwrap_or_default();
            reports.push(BrokerReport {
                mirror,
                bytes,
                partitions,
                sync,
                late_writes,
            });
        }
        reports
    }

    /// Answers a request. An order runs to completion even if its client has disconnected.
    async fn answer(self: Rc<Self>, call: Call) {
        let answer = self.json_for(call.asked).await;
        let reason = |error| {
            format!("{error:#}")
                .chars()
                .take(REASON_LENGTH_MAX)
                .collect()
        };
        let _ = call.answer.send(answer.map_err(reason));
    }

    async fn json_for(&self, asked: Asked) -> Result<Vec<u8>> {
        Ok(match asked {
            Asked::Manage {
                name,
                action,
                order,
            } => {
                let receipt = Box::pin(orders::carry_out(&self.local, &name, &action, &order));
                serde_json::to_vec(&receipt.await?)?
            }
            Asked::Inventory {
                image,
                hidden_topics,
                export_refusal,
            } => serde_json::to_vec(&site::inventory(
                &self.local,
                &image,
                &hidden_topics,
                export_refusal,
            ))?,
            Asked::Users => serde_json::to_vec(&users::Export::of(self.local.image().users()))?,
            Asked::Describe { name, scope } => {
                self.described.notify_one();
                let scope = Scope::from_code(scope).context(UNKNOWN_SCOPE)?;
                match scope {
                    Scope::Cluster => serde_json::to_vec(
                        &status::of_cluster(&self.local, name.as_deref()).await?,
                    )?,
                    Scope::Incarnation => serde_json::to_vec(&self.local.incarnation)?,
                    Scope::Position => {
                        serde_json::to_vec(&site::position_with_incarnation(&self.local).await)?
                    }
                    scope => serde_json::to_vec(&self.reports(name.as_deref(), scope).await)?,
                }
            }
        })
    }
}

fn runs_alike(old: &Mirror, new: &Mirror) -> bool {
    old.options == new.options
        && old.secret == new.secret
        && old.source_cluster == new.source_cluster
        && old.state == new.state
        && old.promoted == new.promoted
}

/// Runs `work` until the result is dropped.
fn task(work: impl Future<Output = ()> + 'static) -> JoinSet<()> {
    let mut task = JoinSet::new();
    task.spawn_local(work);
    task
}
