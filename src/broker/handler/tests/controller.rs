//! Tests of a broker's calls to the controller. The controller runs on node 1, with its quorum in
//! memory.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use ottla_metadata::BrokerEpoch;
use ottla_platform::sync::Mutex;
use ottla_raft::Peer;
use ottla_wire::envelope::{Answer, BrokerCall, Envelope};
use ottla_wire::header::RequestHeader;
use ottla_wire::messages::ControllerRequest;
use ottla_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_wire::messages::broker_registration::BrokerRegistrationResponse;
use ottla_wire::reader::Reader;
use ottla_wire::writer::Writer;
use uuid::Uuid;

use super::*;
use crate::control::controller_channel::{
    Carried, Carry, CarryClass, ControllerChannel, Unanswered,
};
use crate::control::controller_service::{ControllerService, Served};
use crate::control::lifecycle::{Lifecycle, Registration, State};
use crate::reply::{CloseReason, Reply, Service as _};
use crate::request::dispatch::Dispatcher;

const CLUSTER_UUID: Uuid = Uuid::from_u128(7);
const CONTROLLER_API_VERSION: i16 = 1;

/// A transport that counts its calls, and answers each with the same bytes.
#[derive(Debug, Default)]
struct FixedAnswerTransport {
    response_bytes: &'static [u8],
    calls: Arc<AtomicUsize>,
}

impl Carry for FixedAnswerTransport {
    fn carry<'a>(&'a self, _: &'a Peer, _: CarryClass, _: &'a [u8], _: Duration) -> Carried<'a> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok(self.response_bytes.to_vec()) })
    }
}

/// A fake controller that registers and unfences every broker, and records the heartbeats that it
/// receives.
#[derive(Clone, Debug, Default)]
struct RecordingController {
    heartbeats: Arc<Mutex<Vec<BrokerHeartbeatRequest>>>,
    /// The error code with which heartbeats are answered.
    code: Arc<Mutex<ErrorCode>>,
}

impl RecordingController {
    fn last_heartbeat(&self) -> Option<BrokerHeartbeatRequest> {
        self.heartbeats.lock().last().cloned()
    }

    /// Waits until a heartbeat that was sent after this call has been answered.
    async fn wait_for_heartbeat_response(&self) {
        let count = || self.heartbeats.lock().len();
        let before = count();
        // Wait for three heartbeats: the first may already be in flight, and the third proves that
        // the second was answered.
        while count() < before + 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Carry for RecordingController {
    fn carry<'a>(&'a self, _: &'a Peer, _: CarryClass, body: &'a [u8], _: Duration) -> Carried<'a> {
        let call = BrokerCall::decode(body).unwrap();
        let mut writer = Writer::new();
        if call.api_key == 63 {
            let mut reader = Reader::new(call.message);
            let beat = BrokerHeartbeatRequest::decode(&mut reader, call.api_version).unwrap();
            self.heartbeats.lock().push(beat);
            let response = BrokerHeartbeatResponse {
                error_code: *self.code.lock(),
                is_caught_up: true,
                is_fenced: false,
                ..BrokerHeartbeatResponse::default()
            };
            response.encode(&mut writer, call.api_version);
        } else {
            let response = BrokerRegistrationResponse {
                broker_epoch: 5,
                ..BrokerRegistrationResponse::default()
            };
            response.encode(&mut writer, call.api_version);
        }
        let answer = Answer::Ok {
            image_version: 0,
            body: &writer.finish().unwrap().into_bytes().unwrap(),
        };
        let bytes = answer.encode().unwrap();
        Box::pin(async { Ok(bytes) })
    }
}

/// A quorum with the given leader, or with no leader.
#[derive(Debug)]
struct FakeQuorumWithLeader(Option<NodeId>);

impl QuorumView for FakeQuorumWithLeader {
    fn metrics(&self) -> Metrics {
        let mut metrics = FixedQuorum.metrics();
        let other = metrics.voters[&NodeId(1)].clone();
        metrics.voters.insert(NodeId(2), other);
        metrics.leader = self.0;
        metrics
    }
}

fn new_controller_service(
    world: &TestNode,
    quorum: impl QuorumView + 'static,
) -> ControllerService {
    ControllerService::new(
        to_broker_id(1),
        (CLUSTER_UUID, CLUSTER_ID.into()),
        world.broker.admin.controller.clone(),
        Arc::new(quorum),
        world.broker.metadata.clone(),
    )
}

fn broker_epoch(world: &TestNode) -> BrokerEpoch {
    let image = world.broker.metadata.image();
    image.brokers().find(to_broker_id(1)).unwrap().epoch
}

fn valid_envelope(world: &TestNode) -> Envelope {
    let image = world.broker.metadata.image();
    Envelope {
        cluster: CLUSTER_UUID,
        sender: 1,
        sender_epoch: broker_epoch(world).get(),
        addressee: 1,
        image_version: image.version().0,
        image_digest: image.digest(),
    }
}

fn heartbeat_request(world: &TestNode, epoch: i64) -> BrokerHeartbeatRequest {
    let version = world.broker.metadata.image().version();
    BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: epoch,
        current_metadata_offset: i64::try_from(version.0).unwrap(),
        ..BrokerHeartbeatRequest::default()
    }
}

async fn call_service(
    service: &ControllerService,
    envelope: Envelope,
    api_key: i16,
    body: &[u8],
) -> Served {
    let call = BrokerCall {
        envelope,
        api_key,
        api_version: CONTROLLER_API_VERSION,
        message: body,
    };
    service.answer(&call.encode().unwrap()).await
}

fn encode_heartbeat(request: &BrokerHeartbeatRequest) -> Vec<u8> {
    let mut writer = Writer::new();
    request.encode(&mut writer, CONTROLLER_API_VERSION);
    writer.finish().unwrap().into_bytes().unwrap().into()
}

#[test]
fn a_heartbeat_is_accepted_only_with_the_current_broker_epoch() {
    with_test_node(&[], |world| async move {
        let service = new_controller_service(&world, FixedQuorum);
        for (given, code) in [
            (broker_epoch(&world).get(), ErrorCode::None),
            (broker_epoch(&world).get() + 1, ErrorCode::StaleBrokerEpoch),
            (-1, ErrorCode::StaleBrokerEpoch),
        ] {
            let body = encode_heartbeat(&heartbeat_request(&world, given));
            let served = call_service(&service, valid_envelope(&world), 63, &body).await;
            let Ok(Answer::Ok { body, .. }) = Answer::decode(&served.bytes) else {
                panic!("no answer: {served:?}");
            };
            let response =
                BrokerHeartbeatResponse::decode(&mut Reader::new(body), CONTROLLER_API_VERSION);
            let response = response.unwrap();
            let is_known = code == ErrorCode::None;
            assert_eq!(response.error_code, code);
            assert_eq!(response.is_fenced, !is_known);
            assert_eq!(served.broker.is_some(), is_known);
        }
    });
}

/// Invariant M1: the controller refuses a node whose metadata image differs from the controller's
/// image of the same version.
#[test]
fn nodes_of_other_clusters_and_diverged_nodes_are_rejected() {
    with_test_node(&[], |world| async move {
        let right = valid_envelope(&world);
        let cluster = Uuid::from_u128(8);
        let behind = Envelope {
            image_version: right.image_version - 1,
            image_digest: !right.image_digest,
            ..right
        };
        let diverged = Envelope {
            image_digest: !right.image_digest,
            ..right
        };
        let body = encode_heartbeat(&heartbeat_request(&world, broker_epoch(&world).get()));
        let leading = new_controller_service(&world, FixedQuorum);
        for (given, expected) in [
            (Envelope { cluster, ..right }, Answer::Stranger),
            (
                Envelope {
                    addressee: 2,
                    ..right
                },
                Answer::Stranger,
            ),
            (diverged, Answer::Diverged),
        ] {
            let served = call_service(&leading, given, 63, &body).await;
            assert_eq!(Answer::decode(&served.bytes), Ok(expected));
            assert_eq!(served.broker, None);
        }
        let served = call_service(&leading, behind, 63, &body).await;
        assert!(matches!(
            Answer::decode(&served.bytes),
            Ok(Answer::Ok { .. })
        ));
        let following = new_controller_service(&world, FakeQuorumWithLeader(Some(NodeId(2))));
        let served = call_service(&following, right, 63, &body).await;
        let expected = Answer::NotController { leader: Some(2) };
        assert_eq!(Answer::decode(&served.bytes), Ok(expected));
    });
}

/// Invariant W1: a malformed call gets an explicit refusal.
///
/// Regression: a malformed call got an empty answer, so the sender assumed that the receiver was
/// still starting, and retried 300 times.
#[test]
fn a_malformed_call_is_rejected_explicitly() {
    with_test_node(&[], |world| async move {
        let service = new_controller_service(&world, FixedQuorum);
        let told = |served: Served| {
            assert_eq!(served.broker, None);
            Answer::decode(&served.bytes) == Ok(Answer::Unanswerable)
        };
        assert!(told(service.answer(b"").await));
        for (key, body) in [(63, &b"\xff"[..]), (3, b""), (-1, b"")] {
            let served = call_service(&service, valid_envelope(&world), key, body).await;
            assert!(told(served), "key {key}");
        }
    });
}

/// Returns a controller channel that sends its calls to the quorum's leader, node 2, over the
/// transport `carry`.
fn channel_to_leader(world: &TestNode, carry: impl Carry + 'static) -> ControllerChannel {
    let led_by = || FakeQuorumWithLeader(Some(NodeId(2)));
    let runtime = tokio::runtime::Handle::current();
    let quorum = Arc::new(led_by());
    ControllerChannel::new(
        new_controller_service(world, led_by()),
        quorum,
        Box::new(carry),
        runtime,
    )
}

/// Regression: a node was decommissioned during a network partition. Afterwards the node knew no
/// quorum leader to contact, so it never learned of its removal and kept running.
#[test]
fn a_node_that_knows_no_leader_calls_another_quorum_member() {
    with_test_node(&[], |world| async move {
        let quorum = Arc::new(FakeQuorumWithLeader(None));
        let recorder = Box::new(RecordingController::default());
        let runtime = tokio::runtime::Handle::current();
        let channel = ControllerChannel::new(
            new_controller_service(&world, FakeQuorumWithLeader(None)),
            quorum,
            recorder,
            runtime,
        );
        let request = heartbeat_request(&world, broker_epoch(&world).get());
        let answered = channel.ask(&request, Duration::from_secs(20)).await;
        assert!(answered.is_ok(), "{answered:?}");
    });
}

/// Starts the task that registers the broker and sends its heartbeats. The callback that would stop
/// the node panics instead.
fn start_registration_and_heartbeats(
    world: &TestNode,
    recorder: &RecordingController,
) -> Lifecycle {
    let channel = channel_to_leader(world, recorder.clone());
    let registration = Registration {
        cluster_id: CLUSTER_ID.into(),
        command: testing::registration(1),
    };
    let runtime = tokio::runtime::Handle::current();
    let on_end = Box::new(|end| panic!("{end:?}"));
    Lifecycle::start(
        &runtime,
        world.broker.clone(),
        channel,
        registration,
        tokio::sync::watch::channel(ottla_raft::Leadership::default()).1,
        on_end,
    )
}

/// Regression: a broker kept sending normal heartbeats while its data cores hung.
/// The broker therefore remained the leader of its partitions, although no client could reach it.
#[test]
fn a_broker_asks_to_be_fenced_while_a_request_thread_hangs() {
    let flags = [
        ("broker.heartbeat.interval.ms", "60000"),
        ("log.dir.stall.ms", "100"),
    ];
    with_test_node(&flags, |world| async move {
        let recorder = RecordingController::default();
        let life = start_registration_and_heartbeats(&world, &recorder);
        life.ready();
        let mut state = life.state();
        state.wait_for(|s| *s == State::Running).await.unwrap();
        let until = async |wants_fence| {
            while recorder.last_heartbeat().map(|beat| beat.want_fence) != Some(wants_fence) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        until(false).await;
        let pulse = world.broker.pulses.add();
        until(true).await;
        tokio::task::spawn_local(pulse.beat());
        until(false).await;
    });
}

/// Regression: a process that was both controller and broker was paused, and the quorum elected
/// another controller. After the pause, the old controller answered the broker's heartbeat with an
/// error. The broker took that answer as proof that it still led its partitions, and accepted
/// writes.
#[test]
fn after_a_process_pause_the_broker_waits_for_a_conclusive_heartbeat_response() {
    let interval = ("broker.heartbeat.interval.ms", "20");
    with_test_node(&[interval], |world| async move {
        let recorder = RecordingController::default();
        let life = start_registration_and_heartbeats(&world, &recorder);
        life.ready();
        let mut state = life.state();
        state.wait_for(|s| *s == State::Running).await.unwrap();
        let contact = &world.broker.contact;
        for (code, is_proof) in [
            (ErrorCode::RequestTimedOut, false),
            (ErrorCode::None, true),
            (ErrorCode::KafkaStorageError, false),
            (ErrorCode::BrokerIdNotRegistered, true),
            (ErrorCode::NotController, false),
            (ErrorCode::StaleBrokerEpoch, true),
        ] {
            *recorder.code.lock() = code;
            recorder.wait_for_heartbeat_response().await;
            let now = ottla_telemetry::clock::mono();
            contact.simulate_process_pause(now);
            recorder.wait_for_heartbeat_response().await;
            assert_eq!(
                !contact.is_catching_up_after_pause(now),
                is_proof,
                "{code:?}"
            );
        }
    });
}

/// Regression: a failed directory was reported only with the next regular heartbeat, and its
/// partitions had no leader until then.
#[test]
fn a_failed_directory_is_reported_at_once() {
    let interval = ("broker.heartbeat.interval.ms", "60000");
    with_test_node(&[interval, ("log.dirs", "a,b")], |world| async move {
        let recorder = RecordingController::default();
        let life = start_registration_and_heartbeats(&world, &recorder);
        life.ready();
        let mut state = life.state();
        state.wait_for(|s| *s == State::Running).await.unwrap();
        world.disk.fail_next_syncs(1);
        // The first append below causes an fsync, which hits the injected failure.
        world.create_topic("t", 1).await;
        let told = async {
            loop {
                let some_time = Duration::from_millis(5);
                let _ = tokio::time::timeout(some_time, world.try_append()).await;
                let mut dirs = world.broker.replicas.directories().iter();
                let lost = dirs.find(|dir| dir.failure().is_some());
                let is_told = |id| {
                    let told = recorder.heartbeats.lock();
                    told.iter().any(|beat| beat.offline_log_dirs == [id])
                };
                if lost.is_some_and(|lost| is_told(lost.id().uuid())) {
                    return;
                }
            }
        };
        let told = tokio::time::timeout(Duration::from_secs(30), told).await;
        assert!(told.is_ok(), "{recorder:?}");
    });
}

/// Retrying a call whose answer cannot be decoded is pointless, because the controller would send
/// the same answer again.
#[test]
fn a_call_with_an_undecodable_answer_is_not_retried() {
    with_test_node(&[], |world| async move {
        // The three answers are: a truncated `Answer::Ok`, `Answer::Unanswerable`, and a kind of
        // answer that this release does not know.
        for response_bytes in [&b"\0"[..], b"\x04", b"\x7f"] {
            let parrot = FixedAnswerTransport {
                response_bytes,
                ..FixedAnswerTransport::default()
            };
            let calls = parrot.calls.clone();
            let request = heartbeat_request(&world, broker_epoch(&world).get());
            let channel = channel_to_leader(&world, parrot);
            let answered = channel.ask(&request, Duration::from_secs(5)).await;
            assert_eq!(
                answered,
                Err(Unanswered::OutcomeUnknown),
                "{response_bytes:?}"
            );
            assert_eq!(calls.load(Ordering::Relaxed), 1, "{response_bytes:?}");
        }
        // An empty answer means that the node is still starting, so the call is retried.
        let parrot = FixedAnswerTransport::default();
        let calls = parrot.calls.clone();
        let request = heartbeat_request(&world, broker_epoch(&world).get());
        let channel = channel_to_leader(&world, parrot);
        let stopping = async {
            while calls.load(Ordering::Relaxed) < 2 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            channel.stop();
            std::future::pending().await
        };
        let answered = tokio::select! {
            answered = channel.ask(&request, Duration::from_mins(1)) => answered,
            never = stopping => never,
        };
        assert_eq!(answered, Err(Unanswered::NoController));
        assert!(calls.load(Ordering::Relaxed) > 1);
    });
}

/// If the controller on another node finds a forwarded request malformed, the broker does not
/// retry. It closes the client's connection.
#[test]
fn a_malformed_request_is_forwarded_only_once() {
    with_test_node(&[], |world| async move {
        let parrot = FixedAnswerTransport {
            response_bytes: b"\x04",
            ..FixedAnswerTransport::default()
        };
        let calls = parrot.calls.clone();
        let channel = channel_to_leader(&world, parrot);
        let controller = world.broker.admin.controller.clone();
        let quorum = Arc::new(FakeQuorumWithLeader(Some(NodeId(2))));
        let admin = Admin::new(CLUSTER_ID.into(), controller, quorum, channel);
        let config = world.broker.config.clone();
        let metadata = world.broker.metadata.clone();
        let replicas = world.broker.replicas.clone();
        let broker = Arc::new(Broker::new(
            config,
            metadata,
            admin,
            replicas,
            world.broker.security.clone(),
        ));
        let connection = world.context(ApiKey::CreateTopics, 7).connection;
        let connection = ConnectionContext::clone(&connection);
        let dispatcher = Dispatcher::new(broker, world.core.clone(), connection);
        let header = RequestHeader {
            api: ApiKey::CreateTopics,
            version: 7,
            correlation_id: 9,
            client_id: Some("test".into()),
        };
        // The body announces one topic, but the frame ends before that topic.
        let frame = ottla_wire::frame::encode_request(&header, |writer| writer.i8(2));
        let bytes = frame.unwrap().into_bytes().unwrap();
        let reply = dispatcher
            .start(BytesMut::from(&bytes[4..]))
            .settled()
            .await;
        let Reply::Close(CloseReason::Body { api, .. }) = reply else {
            panic!("{reply:?}");
        };
        assert_eq!(api, ApiKey::CreateTopics);
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    });
}

#[test]
fn without_a_network_only_a_local_controller_answers() {
    with_test_node(&[], |world| async move {
        let runtime = tokio::runtime::Handle::current();
        let way = |led_by: Option<NodeId>, within| {
            let channel = ControllerChannel::new(
                new_controller_service(&world, FakeQuorumWithLeader(led_by)),
                Arc::new(FakeQuorumWithLeader(led_by)),
                Box::new(FailingTransport),
                runtime.clone(),
            );
            let request = heartbeat_request(&world, broker_epoch(&world).get());
            async move { channel.ask(&request, within).await }
        };
        let answered = way(Some(NodeId(1)), Duration::from_mins(1)).await.unwrap();
        let version = BrokerHeartbeatRequest::API.served().max;
        let response = BrokerHeartbeatResponse::decode(&mut Reader::new(&answered.body), version);
        assert!(!response.unwrap().is_fenced);
        for led_by in [None, Some(NodeId(2))] {
            let answered = way(led_by, Duration::from_millis(50)).await;
            assert_eq!(answered, Err(Unanswered::NoController));
        }
    });
}

/// Regression: when all nodes stopped at once, the last node waited half a minute for a controller
/// to answer a client's request.
#[test]
fn stopping_the_channel_fails_pending_controller_calls() {
    with_test_node(&[], |world| async move {
        let channel = channel_to_leader(&world, FailingTransport);
        let request = heartbeat_request(&world, broker_epoch(&world).get());
        let asking = channel.ask(&request, Duration::from_hours(1));
        let stopping = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            channel.stop();
        };
        let (answer, ()) = tokio::join!(asking, stopping);
        assert_eq!(answer, Err(Unanswered::NoController));
    });
}
