//! Runs the machine on a log in memory. After each call, a second machine loads the compacted log
//! and must agree with the first.

mod annotations;
mod api;
mod flaws;
mod log;
mod matching;
mod parsing;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::core::{AskId, Cx, Event};
use ottla_coordinator::{Machine as _, Output};
use ottla_metadata::MetadataImage;
use ottla_metadata::record::{PartitionState, Record, Resource};
use ottla_metadata::schemas::{MANAGED, TOPIC};
use ottla_storage::Offset;
use ottla_storage::batch::{BatchBuilder, BatchView, NewRecord};
use ottla_storage::time::{MonoMillis, WallMillis};
use serde_json::{Value, json};

use crate::{Call, RegistryMachine, Reply, Request, Settings, Summary, Work};

/// A leader epoch, a key and a value.
type Written = (i32, String, Option<String>);

struct World {
    machine: RegistryMachine,
    image: MetadataImage,
    epoch: i32,
    millis: u32,
    log: Vec<Written>,
    committed: usize,
    replies: Vec<Option<Reply>>,
    calls: BTreeMap<usize, Arc<Call>>,
    /// The calls that wait for their schemas to be parsed.
    working: BTreeMap<usize, Work>,
    /// Whether work waits until the test calls [`World::work`].
    holds_work: bool,
    summary: Summary,
    /// The caller may describe every other subject.
    hidden: &'static str,
}

fn offset(count: usize) -> Offset {
    Offset::from_wire(count.try_into().unwrap()).unwrap()
}

impl World {
    fn new() -> Self {
        Self::loading(Vec::new(), 0)
    }

    fn loading(log: Vec<Written>, epoch: i32) -> Self {
        let id = [7; 16];
        let mut image = MetadataImage::default();
        let state = PartitionState {
            replicas: vec![1],
            directories: vec![[0; 16]],
            isr: vec![1],
            leader: 1,
            leader_epoch: epoch,
            ..PartitionState::default()
        };
        image
            .apply_records(&[
                Record::Topic {
                    id,
                    name: TOPIC.to_owned(),
                },
                Record::Partition {
                    topic: id,
                    partition: 0,
                    state,
                },
                Record::Config {
                    resource: Resource::Topic(id),
                    key: MANAGED.to_owned(),
                    value: Some("true".to_owned()),
                },
            ])
            .unwrap();
        let mut world = Self {
            machine: RegistryMachine::default(),
            image,
            epoch,
            millis: 0,
            log,
            committed: 0,
            replies: Vec::new(),
            calls: BTreeMap::new(),
            working: BTreeMap::new(),
            holds_work: false,
            summary: Summary::default(),
            hidden: "",
        };
        world.commit();
        world
    }

    /// A new leader in `epoch`, whose log is fully compacted.
    fn reloaded(&self, epoch: i32) -> Self {
        let mut log: Vec<Written> = Vec::new();
        for record in &self.log {
            log.retain(|it| it.1 != record.1);
            log.extend(record.2.is_some().then(|| record.clone()));
        }
        Self {
            hidden: self.hidden,
            ..Self::loading(log, epoch)
        }
    }

    fn handle(&mut self, event: Event<Request>) {
        let wall = WallMillis::from_millis(self.millis.into());
        let cx = Cx {
            now: MonoMillis::from_millis(self.millis.into()),
            wall,
            expiry: wall,
            image: &self.image,
            settings: &Settings {
                batch_bytes_max: 4096,
            },
        };
        self.machine.handle(&cx, event);
        for output in self.machine.flush(&cx).unwrap() {
            match output {
                Output::Answer(AskId(ask), reply) => {
                    let ask = usize::try_from(ask).unwrap();
                    match self.calls[&ask].take_work() {
                        Some(work) => assert!(self.working.insert(ask, work).is_none()),
                        None => assert_eq!(self.replies[ask].replace(reply), None),
                    }
                }
                Output::Work(summary) => self.summary = summary,
                Output::Append(batch) => {
                    let text = |it: &[u8]| String::from_utf8(it.to_vec()).unwrap();
                    for record in &BatchView::parse(&batch.bytes)
                        .unwrap()
                        .records(usize::MAX)
                        .unwrap()
                    {
                        let record = record.unwrap();
                        self.log.push((
                            self.epoch,
                            text(record.key.unwrap()),
                            record.value.map(text),
                        ));
                    }
                    self.machine
                        .handle(&cx, Event::Appended(batch.id, offset(self.log.len())));
                }
            }
        }
        while !self.holds_work
            && let Some(ask) = self.working.keys().next().copied()
        {
            self.work(ask);
        }
    }

    /// Does a call's work as the broker would, and makes the call again. Returns the bytes that
    /// were parsed or compared.
    fn work(&mut self, ask: usize) -> usize {
        let mut work = self.working.remove(&ask).unwrap();
        let mut total = 0;
        while let Some(bytes) = work.next_bytes() {
            total += bytes;
            work.step();
        }
        self.submit(ask);
        total
    }

    fn submit(&mut self, ask: usize) {
        let hidden = self.hidden;
        let request = Request {
            call: self.calls[&ask].clone(),
            sees: Box::new(move |it| it != hidden),
        };
        self.handle(Event::Ask(AskId(ask as u64), request));
        self.handle(Event::Committed(offset(self.committed)));
    }

    fn commit(&mut self) {
        for (at, (epoch, key, value)) in self.log.iter().enumerate().skip(self.committed) {
            let mut batch = BatchBuilder::new();
            batch
                .append(&NewRecord {
                    timestamp: WallMillis::ZERO,
                    key: Some(key.as_bytes()),
                    value: value.as_ref().map(String::as_bytes),
                    headers: &[],
                })
                .unwrap();
            let mut bytes = batch.build().unwrap();
            bytes[..8].copy_from_slice(&(at as u64).to_be_bytes());
            bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
            self.machine
                .replay(&BatchView::parse(&bytes).unwrap())
                .unwrap();
        }
        self.committed = self.log.len();
        self.handle(Event::Committed(offset(self.committed)));
    }

    /// Begins a call such as `GET /subjects`, and returns its number.
    fn begin(&mut self, line: &str, body: &Value) -> usize {
        let (method, target) = line.split_once(' ').unwrap();
        let ask = self.replies.len();
        match Call::parse(method, target, body.to_string().as_bytes()) {
            Err(refusal) => self.replies.push(Some(refusal.into())),
            Ok(call) => {
                self.replies.push(None);
                self.calls.insert(ask, Arc::new(call.deferring_work()));
                self.submit(ask);
            }
        }
        ask
    }

    fn reply(&self, ask: usize) -> Value {
        self.replies[ask]
            .as_ref()
            .map_or(Value::Null, |it| serde_json::from_str(&it.body).unwrap())
    }

    fn get(&mut self, target: &str) -> Value {
        let ask = self.begin(&format!("GET {target}"), &Value::Null);
        self.reply(ask)
    }

    fn call(&mut self, line: &str, body: &Value) -> Value {
        let ask = self.begin(line, body);
        self.commit();
        let mut other = self.reloaded(self.epoch);
        for target in [
            "/schemas?deleted=true",
            "/config/a?defaultToGlobal=true",
            "/mode/a?defaultToGlobal=true",
        ] {
            assert_eq!(other.get(target), self.get(target));
        }
        self.reply(ask)
    }

    /// Returns the id, or the negative error code.
    fn register(&mut self, subject: &str, body: &Value) -> i64 {
        let reply = self.call(&format!("POST /subjects/{subject}/versions"), body);
        reply["id"]
            .as_i64()
            .unwrap_or_else(|| -reply["error_code"].as_i64().unwrap())
    }

    /// Returns the answer, or the negative error code.
    fn delete(&mut self, target: &str) -> Value {
        let reply = self.call(&format!("DELETE {target}"), &Value::Null);
        reply["error_code"]
            .as_i64()
            .map_or(reply, |code| json!(-code))
    }
}

fn primitive(name: &str) -> Value {
    json!({ "schema": json!(name).to_string() })
}

fn record(name: &str, fields: &Value) -> Value {
    json!({ "schema": json!({ "type": "record", "name": name, "fields": fields }).to_string() })
}

fn with(mut body: Value, field: &str, value: Value) -> Value {
    body[field] = value;
    body
}
