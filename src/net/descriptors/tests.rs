//! Tests of which connections a node accepts when it runs short of file descriptors.

use ottla_wire::own_client;
use tokio::sync::oneshot::error::TryRecvError;

use super::*;
use crate::peers::FOLLOWER_CLIENT_ID;

const CLIENT_IP: [u8; 4] = [10, 0, 0, 1];

fn listener_descriptors() -> ListenerDescriptorAccounting {
    let process = Process {
        open_files_max: 1024,
        memory_bytes: 1 << 30,
        cores: 2,
        listeners: 1,
        http_listeners: 1,
    };
    ListenerDescriptorAccounting::new(Descriptors::new(process, Arc::default()))
}

fn try_connect(
    entrance: &ListenerDescriptorAccounting,
    principal: &str,
    client_id: &str,
) -> Option<DescriptorGuard> {
    let mut descriptor = entrance.reserve_descriptor(CLIENT_IP.into(), &Counter::default());
    let caller = CallerKind::classify(principal, client_id, false);
    let verdict = descriptor.charge_to_caller(caller, principal, client_id);
    verdict.is_ok().then_some(descriptor)
}

fn connect_until_refused(
    entrance: &ListenerDescriptorAccounting,
    client_id: &str,
) -> Vec<DescriptorGuard> {
    let more = std::iter::from_fn(|| try_connect(entrance, principal::ANONYMOUS, client_id));
    let leaked: Vec<_> = more.take(1024).collect();
    assert!(leaked.len() < 1024, "{client_id} was never refused");
    leaked
}

fn is_evicted(descriptor: &mut DescriptorGuard) -> bool {
    let receiver = descriptor.displaced.as_mut();
    receiver.is_some_and(|it| it.try_recv() == Err(TryRecvError::Closed))
}

#[test]
fn a_leaking_client_is_refused_until_it_closes_connections() {
    let entrance = listener_descriptors();
    let mut leaked = connect_until_refused(&entrance, "leak");
    assert!(leaked.len() > 512, "{}", leaked.len());
    assert!(try_connect(&entrance, principal::ANONYMOUS, "other").is_some());
    leaked.truncate(500);
    assert!(try_connect(&entrance, principal::ANONYMOUS, "leak").is_some());
}

#[test]
fn nodes_and_the_cli_can_connect_when_other_clients_are_refused() {
    let entrance = listener_descriptors();
    let _leaked = ["a", "b", "c", "d", "e"].map(|id| connect_until_refused(&entrance, id));
    assert!(try_connect(&entrance, principal::ANONYMOUS, "other").is_none());
    let shares = entrance.descriptors.shares;
    let tools = connect_until_refused(&entrance, own_client::CLIENT_ID);
    let followers = connect_until_refused(&entrance, FOLLOWER_CLIENT_ID);
    assert_eq!(tools.len(), shares.tools);
    assert_eq!(followers.len(), shares.nodes);
    assert!(try_connect(&entrance, principal::NODE, "").is_some());
}

#[test]
fn a_flood_of_silent_connections_evicts_none_from_another_address() {
    let entrance = listener_descriptors();
    let refused = Counter::default();
    let mut silent = Vec::new();
    let mut elsewhere = None;
    for number in 0..2000 {
        silent.push(entrance.reserve_descriptor(CLIENT_IP.into(), &refused));
        if number == 1000 {
            elsewhere = Some(entrance.reserve_descriptor([10, 0, 0, 2].into(), &refused));
        }
        silent.retain_mut(|descriptor| !is_evicted(descriptor));
    }
    assert!((512..768).contains(&silent.len()), "{}", silent.len());
    assert_eq!(refused.get(), 2000 - silent.len() as u64);
    assert!(!is_evicted(&mut elsewhere.unwrap()));
    assert!(try_connect(&entrance, principal::ANONYMOUS, "other").is_some());
}
