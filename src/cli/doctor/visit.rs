//! Connects to one broker at the address that it advertises, as a client would, and asks it about
//! itself.

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::facts;
use ottla_client::{Client, ClientError, HostPort, Topics};
use ottla_telemetry::clock;
use ottla_telemetry::facts::{IDENTITY, Identity, MACHINE, Machine};
use serde::de::DeserializeOwned;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::advice::Setup;
use super::machine::{self, Reading};
use super::report::{Check, Notes};
use super::sign_in::Entry;
use super::{reason, replication};
use crate::queries::log_dirs;

/// A name that takes longer to resolve counts as unknown.
const RESOLVE_WITHIN: Duration = Duration::from_secs(5);
/// The number of times the clock is read. The reading with the shortest round trip is used.
const READINGS: usize = 3;
const ADVERTISE: &str = "set advertised.listeners of the broker to an address at which clients reach that very broker, and restart it";
const STANDALONE: &str = "its settings name no other node, so with an empty disk it could create a second cluster: restart it with its \
    new file from `ottla cluster init`, or with --join";

/// The checks that need facts which only a node of ottla reports.
const MACHINE_CHECKS: [Check; 5] = [
    Check::Names,
    Check::Fsync,
    Check::Limits,
    Check::Certificates,
    Check::Settings,
];

pub(super) struct Visit {
    pub(super) id: i32,
    pub(super) address: HostPort,
    pub(super) cluster_id: String,
    pub(super) broker_count: usize,
    /// Whether this command reached the cluster at an address other than loopback.
    pub(super) is_remote: bool,
    /// Whether the broker has sent its list of problems.
    pub(super) has_listed: bool,
}

impl Visit {
    /// `client` must connect only to the advertised address.
    pub(super) async fn run(self, mut client: Client) -> (Notes, Setup, Entry) {
        let mut setup = Setup::default();
        let mut entry = Entry::default();
        let mut notes = Notes::about(self.id);
        notes.has_listed = self.has_listed;
        if !self.reaches_cluster(&mut client, &mut notes).await {
            let reason = "the broker was not reached at its advertised address";
            notes.skip(Check::PER_BROKER, reason);
            return (notes, setup, entry);
        }
        match read_clock(&mut client).await {
            Ok((node, _)) if node != self.id => {
                let problem = format!(
                    "the advertised address {} leads to broker {node}",
                    self.address
                );
                notes.find(Check::Addresses, problem, ADVERTISE);
                notes.skip(Check::PER_BROKER, "another broker answered in its place");
                return (notes, setup, entry);
            }
            Ok((_, reading)) => machine::clock(reading, &mut notes),
            Err(error) => notes.skip([Check::Addresses, Check::Clocks], &reason(&error)),
        }
        match query_fact::<Machine>(&mut client, MACHINE).await {
            Ok(facts) => {
                setup.exposure = facts.exposure;
                if facts.is_standalone == Some(true) && self.broker_count > 1 {
                    notes.warn(STANDALONE.to_owned());
                }
                machine::judge(facts, clock::wall().as_millis(), &mut notes);
            }
            Err(error) => notes.skip(MACHINE_CHECKS, &reason(&error)),
        }
        let settings = configs::all(&mut client, Kind::Broker, &self.id.to_string()).await;
        if let Ok(settings) = &settings {
            entry = Entry::of(settings);
            setup.makes_backups = setting(settings, "backup.enable").ok();
            setup.flushes_on_ack = setting(settings, "flush.on.ack").ok();
            let wait = setting::<i64>(settings, ottla_config::healing::KEY).ok();
            setup.is_healing_off = wait.map(i64::is_negative);
        }
        match settings.and_then(|it| setting(&it, "default.replication.factor")) {
            Ok(factor) => replication::default_factor(factor, self.broker_count, &mut notes),
            Err(error) => notes.skip([Check::Replication], &reason(&error)),
        }
        let no_topics = std::collections::BTreeMap::new();
        let dirs = log_dirs::query(&client, &[self.id], Some(&no_topics)).await;
        machine::space(&dirs, &mut notes);
        let levels = ottla_cli_base::levels::levels(&mut client).await.ok();
        setup.can_upgrade = levels.map(|(level, highest)| level < highest);
        (notes, setup, entry)
    }

    /// Whether the address leads to a broker of the right cluster.
    async fn reaches_cluster(&self, client: &mut Client, notes: &mut Notes) -> bool {
        let subject = format!("the advertised address {}", self.address);
        if self.is_remote && is_loopback(&self.address).await == Some(true) {
            let problem = format!(
                "{subject} is loopback, so it sends each client to the client's own machine"
            );
            notes.find(Check::Addresses, problem, ADVERTISE);
            return false;
        }
        let answered = async {
            let cluster = client.cluster().await?;
            client.metadata(Topics::NONE).await.map(|_| cluster)
        };
        match answered.await {
            Ok(cluster) if cluster.id == self.cluster_id => return true,
            Ok(cluster) => {
                let problem = format!("{subject} leads to another cluster, {}", cluster.id);
                notes.find(Check::Addresses, problem, ADVERTISE);
            }
            Err(error) => {
                let cure = format!(
                    "open the port in the firewall or publish it from the container, or {ADVERTISE}"
                );
                note_failure(&subject, &error, (Check::Addresses, &cure), notes).await;
            }
        }
        false
    }
}

/// Records why the address `subject` cannot be used. `usual` is the default check and cure, which
/// some errors override.
pub(super) async fn note_failure(
    subject: &str,
    error: &ClientError,
    usual: (Check, &str),
    notes: &mut Notes,
) {
    let (check, cure) = usual;
    match error {
        ClientError::Connect { address, .. } if is_loopback(address).await.is_none() => notes.find(
            Check::Names,
            format!("the host of {subject} does not resolve on this machine"),
            "correct the name, or add it to the DNS or to /etc/hosts; brokers take theirs from advertised.listeners",
        ),
        ClientError::Connect { cause, .. } => {
            notes.find(check, format!("{subject} does not accept connections: {cause}"), cure);
        }
        ClientError::Tls { reason, .. } => notes.find(
            Check::Certificates,
            format!("the TLS handshake with {subject} fails: {reason}"),
            crate::queries::problems::tls_cure(reason),
        ),
        ClientError::Login {
            reason, way_out, ..
        } => notes.find(check, format!("{subject} refuses the login: {reason}"), *way_out),
        ClientError::NeedsTls { .. } | ClientError::NeedsLogin { .. } => notes.find(
            check,
            format!("{subject} requires other security settings than this command has"),
            error.to_string(),
        ),
        _ => notes.find(check, format!("{subject} cannot be used: {error}"), cure),
    }
}

/// Whether the host stands for this machine's loopback interface. `None` if it does not resolve.
pub(super) async fn is_loopback(address: &HostPort) -> Option<bool> {
    let found = timeout(RESOLVE_WITHIN, lookup_host((address.host.clone(), 0))).await;
    let mut found = found.ok()?.ok()?;
    // A connection to the unspecified address goes to loopback.
    Some(found.all(|one| one.ip().is_loopback() || one.ip().is_unspecified()))
}

/// The id of the node that answers, and its clock.
async fn read_clock(client: &mut Client) -> Result<(i32, Reading)> {
    let mut readings = Vec::new();
    for _ in 0..READINGS {
        let sent_at = clock::wall().as_millis();
        let Identity { node, time_ms } = query_fact(client, IDENTITY).await?;
        let reading = Reading {
            sent_at,
            broker_time: time_ms,
            received_at: clock::wall().as_millis(),
        };
        readings.push((node, reading));
    }
    let best = readings.into_iter().min_by_key(|(_, one)| one.round_trip());
    best.context("the clock was not read")
}

async fn query_fact<T: DeserializeOwned>(client: &mut Client, name: &'static str) -> Result<T> {
    facts::read(&client.call_any(&facts::request(name)).await?)
}

fn setting<T: FromStr>(settings: &[(String, String)], key: &str) -> Result<T> {
    let found = settings.iter().find(|(name, _)| name == key);
    let value = found.and_then(|(_, value)| value.parse().ok());
    value.with_context(|| format!("the broker does not report {key}"))
}
