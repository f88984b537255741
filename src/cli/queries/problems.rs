//! Collects the nodes' lists of problems, and prints them.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, ClientError, Link, Metadata, Said, tls_way_out};
use ottla_platform::collect::CollectTree as _;
use ottla_security::tls;
use ottla_telemetry::problems::{
    Code, ELECTION_WAIT_ENTRY, Listing, NOT_CHECKED_ENTRY, OF_CONTROLLERS, OF_NODE, PROBLEM_ENTRY,
    Problem, Severity,
};
use ottla_wire::error_code::ErrorCode;

use ottla_cli_base::facts;
use ottla_cli_base::output::printable;
use ottla_cli_base::value::rfc3339;

const TOO_OLD: &str =
    "the broker does not list its problems; it is Apache Kafka or an older release of ottla";

/// What the nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    pub(crate) listing: Listing,
    /// The brokers that have sent their lists.
    pub(crate) brokers: BTreeSet<i32>,
    /// The brokers that have not answered, each with the reason.
    pub(crate) unreachable: BTreeMap<i32, String>,
}

impl Reported {
    /// Asks these live brokers, and then asks the separate controllers through one of them.
    pub(crate) async fn query(client: &Client, brokers: &[i32], has_controllers: bool) -> Self {
        let calls = brokers.iter().map(|id| {
            let link = client.broker(*id);
            let resource = format!("{OF_NODE}{id}");
            (
                *id,
                tokio::spawn(async move { query_listing(&*link?, &resource).await }),
            )
        });
        let mut all = Self::default();
        for (id, call) in calls.collect::<Vec<_>>() {
            match call
                .await
                .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
            {
                Ok(Ok(listing)) => {
                    all.brokers.insert(id);
                    all.listing.append(listing);
                }
                Ok(Err(reason)) => all.listing.skip(Some(id), reason),
                Err(error) => {
                    all.unreachable.insert(id, why_unreachable(&error));
                    all.listing.problems.push(unreachable(id, &error));
                }
            }
        }
        if has_controllers {
            let link = all.brokers.first().and_then(|id| client.broker(*id).ok());
            let relayed = async { query_listing(&*link?, OF_CONTROLLERS).await.ok()?.ok() };
            match relayed.await {
                Some(listing) => all.listing.append(listing),
                None => all
                    .listing
                    .skip(None, "no broker could ask the separate controllers"),
            }
        }
        all
    }

    /// Asks every node that can be reached, but only if a partition of `metadata` has no leader.
    pub(crate) async fn query_if_leaderless(client: &mut Client, metadata: &Metadata) -> Self {
        if metadata.partitions().all(|one| one.leader.is_some()) {
            return Self::default();
        }
        let quorum = crate::quorum::query(client).await;
        let has_controllers = quorum.is_ok_and(|it| it.has_separate_controllers());
        let live: Vec<_> = metadata.brokers.keys().copied().collect();
        Self::query(client, &live, has_controllers).await
    }

    /// The brokers that run but hang, as a whole or on one of their disks.
    pub(crate) fn hanging(&self) -> BTreeSet<i32> {
        let stalled = self.with_code(Code::BrokerStalled).filter_map(named_broker);
        let with_stalled_disk = self.with_code(Code::DiskStalled).filter_map(|it| it.node);
        stalled.chain(with_stalled_disk).collect_tree()
    }

    /// The brokers that lack a data directory for which partitions wait.
    pub(crate) fn lacking_directory(&self) -> BTreeSet<i32> {
        let problems = self.with_code(Code::DiskMissing);
        problems.filter_map(|it| it.node).collect_tree()
    }

    /// Takes back the advice to start these `brokers`, which hang. The controller gives that advice
    /// for every broker that is fenced or has unavailable replicas.
    pub(crate) fn withdraw_advice_to_start(&mut self, brokers: &[i32]) {
        self.listing.problems.retain_mut(|problem| {
            if named_broker(problem).is_none_or(|id| !brokers.contains(&id)) {
                return true;
            }
            let code = problem.known_code();
            if matches!(code, Some(Code::HealingPending | Code::HealingBlocked)) {
                Code::BrokerStalled.cure().clone_into(&mut problem.cure);
            }
            code != Some(Code::BrokerDown)
        });
    }

    /// Without a controller, a broker that does not answer has probably stopped.
    pub(crate) fn note_lack_of_controller(&mut self) {
        let silent: Vec<_> = self
            .unreachable
            .keys()
            .map(|id| format!("broker:{id}"))
            .collect();
        // Its followers' reports would only blame the network.
        self.listing.problems.retain(|it| {
            it.known_code() != Some(Code::LeaderUnreachable)
                || !it.affects.iter().all(|it| silent.contains(it))
        });
        let problems = self.listing.problems.iter_mut();
        for problem in problems.filter(|it| it.known_code() == Some(Code::BrokerUnreachable)) {
            if let Some(id) = named_broker(problem)
                && let Some(reason) = self.unreachable.get(&id)
            {
                problem.reword(format!("broker {id} does not answer ({reason})"));
            }
            if problem.cure == Code::BrokerUnreachable.cure() {
                Code::BrokerDown.cure().clone_into(&mut problem.cure);
            }
        }
    }

    fn with_code(&self, code: Code) -> impl Iterator<Item = &Problem> {
        let problems = self.listing.problems.iter();
        problems.filter(move |it| it.known_code() == Some(code))
    }

    /// Joins the reports with the problems that this command has `seen` itself, so that each
    /// problem is listed once.
    pub(crate) fn merged_with(&self, mut seen: Vec<Problem>) -> Listing {
        let mut listing = self.listing.clone();
        listing
            .problems
            .retain(|reported| !seen.iter_mut().any(|it| it.absorb(reported)));
        listing.problems.splice(..0, seen);
        listing.problems.sort_by_key(|it| it.severity);
        listing
    }
}

/// The first broker that a problem affects.
fn named_broker(problem: &Problem) -> Option<i32> {
    let mut affected = problem.affects.iter();
    affected.find_map(|it| it.strip_prefix("broker:")?.parse().ok())
}

/// The controller's problems with this code. The list is empty if the controller does not answer.
pub(crate) async fn of_controller(client: &mut Client, code: Code) -> Vec<Problem> {
    let Ok(quorum) = crate::quorum::query(client).await else {
        return Vec::new();
    };
    let Ok(cluster) = client.cluster().await else {
        return Vec::new();
    };
    let live = cluster
        .brokers
        .iter()
        .filter(|it| !it.is_fenced)
        .map(|it| it.id);
    let asked = live.max_by_key(|id| Some(*id) == quorum.leader());
    let reported = Reported::query(client, asked.as_slice(), asked != quorum.leader()).await;
    let mut problems = reported.listing.problems;
    problems.retain(|it| it.known_code() == Some(code));
    problems
}

/// The inner error is the reason why a broker that responded sent no list.
async fn query_listing(
    link: &Link,
    resource: &str,
) -> Result<Result<Listing, String>, ClientError> {
    let mut request = facts::request(resource);
    for resource in &mut request.resources {
        // The answer has only the entries that the keys name.
        let keys = [PROBLEM_ENTRY, NOT_CHECKED_ENTRY, ELECTION_WAIT_ENTRY];
        resource.configuration_keys = Some(keys.map(Into::into).into());
    }
    let answer = match link.call(&request).await {
        Err(ClientError::NoCommonVersion { .. }) => return Ok(Err(TOO_OLD.to_owned())),
        answer => answer?,
    };
    let result = answer.decode()?.results.pop();
    let mut listing = Listing::default();
    for entry in result.iter().flat_map(|it| &it.configs) {
        listing.read_entry(&entry.name, entry.value.as_deref().unwrap_or_default());
    }
    Ok(match result.map(|it| it.error_code) {
        Some(ErrorCode::None) => Ok(listing),
        None | Some(ErrorCode::InvalidRequest) => Err(TOO_OLD.to_owned()),
        Some(code @ ErrorCode::BrokerNotAvailable) => {
            let message = format!("{} leads to another broker", link.address());
            return Err(ClientError::Told { code, message });
        }
        Some(code) => Err(format!(
            "the broker refuses to list its problems: {}",
            Said(code)
        )),
    })
}

fn why_unreachable(error: &ClientError) -> String {
    // The usual texts of these errors give advice about the bootstrap address and --timeout.
    match error {
        ClientError::Connect { address, cause, .. } => {
            format!("{address} does not accept connections: {cause}")
        }
        ClientError::Timeout { address, after, .. } => {
            format!("{address} did not respond within {} ms", after.as_millis())
        }
        error => error.to_string(),
    }
}

fn unreachable(broker: i32, error: &ClientError) -> Problem {
    let reason = why_unreachable(error);
    let message = format!("broker {broker} is live but does not answer ({reason})");
    let problem = Problem::new(Code::BrokerUnreachable, message).affecting("broker", [broker]);
    match error {
        ClientError::Tls { reason, .. } => problem.with_cure(tls_cure(reason)),
        _ => problem,
    }
}

/// The cure for a TLS handshake that has failed.
pub(crate) fn tls_cure(reason: &tls::Failure) -> &'static str {
    if reason.cause == tls::Cause::Expired {
        Code::CertificateExpiring.cure()
    } else {
        tls_way_out(reason)
    }
}

/// ` on node N`, or nothing.
fn on_node(node: Option<i32>) -> String {
    node.map_or_default(|id| format!(" on node {id}"))
}

/// The errors, the warnings and the skipped checks for a terminal. `ottla doctor` shows the notices
/// too.
pub(crate) fn lines(listing: &Listing) -> Vec<String> {
    let mut lines = Vec::new();
    for one in listing
        .problems
        .iter()
        .filter(|it| it.severity != Severity::Notice)
    {
        let severity = one.severity.name();
        let place = on_node(one.node);
        let since = rfc3339(one.since_ms);
        lines.push(format!(
            "{severity} ({}){place} since {since}: {}",
            one.code, one.message
        ));
        lines.push(format!("  cure: {}", one.cure));
    }
    for one in &listing.not_checked {
        lines.push(format!("not checked{}: {}", on_node(one.node), one.reason));
    }
    lines.iter().map(|line| printable(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_certificate_is_not_blamed_on_the_firewall() {
        let error = ClientError::Tls {
            address: "127.0.0.1:9092".parse().unwrap(),
            reason: tls::explain(&std::io::Error::other("certificate expired")),
        };
        let problem = unreachable(1, &error);
        assert_eq!(problem.cure, Code::CertificateExpiring.cure());
    }
}
