//! Tests of connections over real sockets. The first byte of each frame tells the test's service
//! how to respond.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream as Client};
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ottla_platform::sync::Mutex;
use ottla_storage::fs::{File, Fs, OpenMode, StdFs};
use ottla_wire::api::ApiKey;
use ottla_wire::reader::DecodeError;
use ottla_wire::records::ExternalRange;
use ottla_wire::writer::{Piece, Segments};
use tokio::sync::Notify;

use super::*;
use crate::reply::{FileSlice, HeldFile};
use crate::{
    ConnectionQuota, CoreStart, Guard, Listener, ListenerConfig, Server, SocketOptions, StartError,
};

/// The state that a test shares with its service. It records the started requests, and controls
/// when they finish.
#[derive(Default)]
struct SharedEchoServiceState {
    started: Mutex<Vec<Vec<u8>>>,
    started_bytes: AtomicUsize,
    finish_waiting: Notify,
    file: Mutex<Option<FileSlice>>,
    long_response_bytes: Mutex<usize>,
    kept: Mutex<Vec<Holding>>,
    gate: Mutex<()>,
}

impl SharedEchoServiceState {
    fn started_requests(&self) -> Vec<Vec<u8>> {
        self.started.lock().clone()
    }
}

/// A file that is never truncated.
#[derive(Debug)]
struct NeverTruncatedFile(Arc<dyn File>);

impl HeldFile for NeverTruncatedFile {
    fn file(&self) -> Option<&dyn File> {
        Some(&*self.0)
    }
}

#[derive(Clone)]
struct EchoService(Arc<SharedEchoServiceState>);

fn response(body: &[u8]) -> Response {
    let mut bytes = u32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    let len = u64::try_from(bytes.len()).unwrap();
    let pieces = vec![Piece::Bytes(Bytes::from(bytes))];
    Response {
        segments: Segments { pieces, len },
        files: Vec::new(),
    }
}

fn file_response(file: &FileSlice) -> Response {
    let mut response = response(b"");
    response.segments.pieces = vec![
        Piece::Bytes(Bytes::copy_from_slice(&file.len.to_be_bytes())),
        Piece::External(ExternalRange {
            token: 0,
            len: file.len,
        }),
    ];
    response.files = vec![file.clone()];
    response
}

impl Service for EchoService {
    fn start_holding(&self, frame: BytesMut, holding: Holding) -> Reply {
        if frame.first() == Some(&b'k') {
            self.0.kept.lock().push(holding);
        }
        self.start(frame)
    }

    fn start(&self, frame: BytesMut) -> Reply {
        let state = self.0.clone();
        state
            .started_bytes
            .fetch_add(frame.len(), Ordering::Relaxed);
        state
            .started
            .lock()
            .push(frame[..frame.len().min(10)].to_vec());
        match frame.first() {
            Some(b'0') => Reply::Silent,
            Some(b'x') => Reply::Close(CloseReason::UnacknowledgedProduceFailed),
            Some(b'b') => Reply::Close(CloseReason::Body {
                api: ApiKey::Metadata,
                source: DecodeError::LeftOver { at: 9, left: 1 },
            }),
            Some(b'l') => {
                let size = *state.long_response_bytes.lock();
                Reply::Ready(response(&vec![b'l'; size]))
            }
            Some(b'f') => {
                let file = state.file.lock().clone();
                Reply::Ready(file_response(&file.unwrap()))
            }
            // Simulates a slow handler that blocks the data core. It waits until the test unlocks
            // `gate`, and then spins for two turns.
            Some(b'c') => {
                drop(state.gate.lock());
                let begin = ottla_telemetry::clock::uptime();
                while ottla_telemetry::clock::uptime() < begin + 2 * TURN_DURATION {}
                Reply::Ready(response(&frame))
            }
            Some(b'w') => Reply::waiting(async move {
                state.finish_waiting.notified().await;
                Reply::Ready(response(&frame))
            }),
            Some(b'h') => Reply::held(async move {
                state.finish_waiting.notified().await;
                Reply::Ready(response(&frame))
            }),
            _ => Reply::Ready(response(&frame)),
        }
    }
}

#[derive(Clone)]
struct EchoFactory(Arc<SharedEchoServiceState>);

impl CoreStart for EchoFactory {
    type Service = EchoService;

    fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> EchoService> {
        Box::new(move |_| EchoService(self.0.clone()))
    }
}

fn limits() -> ConnectionLimits {
    ConnectionLimits {
        frame_bytes: 8 << 20,
        in_flight_count: 4,
        in_flight_bytes: 1 << 20,
        idle: Duration::from_mins(10),
    }
}

fn bind(address: SocketAddr) -> Result<Listener, StartError> {
    let options = SocketOptions {
        backlog: 16,
        send_buffer_size: Some(65_536),
        receive_buffer_size: Some(65_536),
    };
    Listener::bind("TEST".to_owned(), address, options)
}

struct TestServer {
    server: Option<Server>,
    address: SocketAddr,
    state: Arc<SharedEchoServiceState>,
}

impl TestServer {
    fn start(connection: ConnectionLimits) -> Self {
        Self::start_with_connection_limit(connection, 100)
    }

    fn start_with_connection_limit(
        connection: ConnectionLimits,
        connection_count_max: usize,
    ) -> Self {
        Self::start_with_stall_settings(connection, connection_count_max, Guard::default())
    }

    fn start_with_stall_settings(
        connection: ConnectionLimits,
        connection_count_max: usize,
        guard: Guard,
    ) -> Self {
        let config = ListenerConfig {
            core_count: 2,
            quota: Arc::new(ConnectionQuota::new(connection_count_max, usize::MAX)),
            policy: Arc::default(),
            in_flight_bytes: 4 << 20,
            connection,
            grace: Duration::from_secs(5),
        };
        let state = Arc::new(SharedEchoServiceState::default());
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_address();
        let server =
            Server::start_guarded(listener, &config, guard, &EchoFactory(state.clone())).unwrap();
        Self {
            server: Some(server),
            address,
            state,
        }
    }

    fn connect(&self) -> Client {
        let client = Client::connect(self.address).unwrap();
        client
            .set_read_timeout(Some(Duration::from_secs(20)))
            .unwrap();
        client
    }

    fn wait_until(&self, what: &str, is_so: impl Fn(&SharedEchoServiceState) -> bool) {
        for _ in 0..12_000 {
            if is_so(&self.state) {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(5));
        }
        panic!("never happened: {what}");
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }
}

fn frame(body: &[u8]) -> Vec<u8> {
    let mut bytes = u32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes
}

fn frames(bodies: &[&str]) -> Vec<u8> {
    bodies
        .iter()
        .flat_map(|body| frame(body.as_bytes()))
        .collect()
}

fn read_frame(client: &mut Client) -> Vec<u8> {
    let mut size = [0; 4];
    client.read_exact(&mut size).unwrap();
    let mut body = vec![0; usize::try_from(u32::from_be_bytes(size)).unwrap()];
    client.read_exact(&mut body).unwrap();
    body
}

fn read_text(client: &mut Client) -> String {
    String::from_utf8(read_frame(client)).unwrap()
}

/// Reads until the server closes or resets the connection.
fn read_to_end(client: &mut Client) -> Vec<u8> {
    let mut all = Vec::new();
    match client.read_to_end(&mut all) {
        Ok(_) => {}
        Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
    }
    all
}

/// Invariant W2: responses are sent in the order of the requests, even if a later request completes
/// first.
#[test]
fn answers_come_in_the_order_of_the_requests() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    client.write_all(&frames(&["w1", "a2", "a3"])).unwrap();
    node.wait_until("all three started", |state| {
        state.started_requests().len() == 3
    });
    node.state.finish_waiting.notify_one();
    let answers: Vec<_> = (0..3).map(|_| read_text(&mut client)).collect();
    assert_eq!(answers, ["w1", "a2", "a3"]);
}

/// A request's bytes count against the memory budget for as long as the service keeps them. For
/// example, a produced batch can remain in its partition's queue after the request has been
/// answered.
#[test]
fn memory_stays_reserved_while_the_service_keeps_an_answered_request() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let mut request = vec![b'k'; 700_000];
    client.write_all(&frame(&request)).unwrap();
    assert_eq!(read_frame(&mut client), request);
    request[0] = b'a';
    std::thread::scope(|scope| {
        let mut writer = client.try_clone().unwrap();
        let second = frame(&request);
        scope.spawn(move || writer.write_all(&second).unwrap());
        std::thread::park_timeout(Duration::from_millis(100));
        assert_eq!(node.state.started_requests().len(), 1, "both are too much");
        node.state.kept.lock().clear();
        assert_eq!(read_frame(&mut client), request);
    });
}

#[test]
fn a_handler_can_block_later_requests_until_its_reply_completes() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    client.write_all(&frames(&["h1", "a2"])).unwrap();
    node.wait_until("the first started", |state| {
        state.started_requests().len() == 1
    });
    std::thread::park_timeout(Duration::from_millis(50));
    assert_eq!(node.state.started_requests().len(), 1);
    node.state.finish_waiting.notify_one();
    assert_eq!(read_text(&mut client), "h1");
    assert_eq!(read_text(&mut client), "a2");
}

#[test]
fn a_silent_reply_sends_no_response() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    client
        .write_all(&frames(&["01", "a2", "03", "a4"]))
        .unwrap();
    assert_eq!(read_text(&mut client), "a2");
    assert_eq!(read_text(&mut client), "a4");
}

/// Requests without a response (`acks=0`) are processed even if the client disconnects right after
/// sending them.
#[test]
fn requests_sent_just_before_a_disconnect_reach_the_handler() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let many: Vec<_> = (0..100).map(|n| format!("0{n}")).collect();
    let many: Vec<_> = many.iter().map(String::as_str).collect();
    client.write_all(&frames(&many)).unwrap();
    drop(client);
    node.wait_until("all started", |state| state.started_requests().len() == 100);
}

#[test]
fn when_a_handler_closes_the_connection_only_earlier_requests_are_served() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    client.write_all(&frames(&["a1", "x2", "a3"])).unwrap();
    assert_eq!(read_to_end(&mut client), frame(b"a1"));
    assert_eq!(node.state.started_requests().len(), 2);
}

#[test]
fn an_oversized_frame_closes_the_connection_after_earlier_responses() {
    let node = TestServer::start(limits());
    for size in [(8_u32 << 20) + 1, u32::MAX, 0x8000_0000] {
        let mut client = node.connect();
        client.write_all(&frame(b"a1")).unwrap();
        client.write_all(&size.to_be_bytes()).unwrap();
        assert_eq!(read_to_end(&mut client), frame(b"a1"), "{size}");
    }
}

#[test]
fn a_truncated_frame_never_reaches_the_handler() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let whole = frame(b"a truncated one");
    client.write_all(&whole[..10]).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_to_end(&mut client), b"");
    assert!(node.state.started_requests().is_empty());
}

#[test]
fn a_frame_that_comes_byte_by_byte_is_answered() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    client.set_nodelay(true).unwrap();
    for byte in frame(b"slow") {
        client.write_all(&[byte]).unwrap();
    }
    assert_eq!(read_text(&mut client), "slow");
}

/// Consecutive frames of different sizes arrive intact, including frames that do not fit into a
/// pooled buffer.
#[test]
fn frames_longer_than_a_buffer_come_through_whole() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let sizes = [
        1,
        SMALL_BUFFER_BYTES - 4,
        SMALL_BUFFER_BYTES,
        SMALL_BUFFER_BYTES + 1,
        LARGE_BUFFER_BYTES,
        LARGE_BUFFER_BYTES + 1,
        3 << 20,
        10,
        1 << 20,
        1 << 20,
    ];
    let mut writer = client.try_clone().unwrap();
    let sender = std::thread::spawn(move || {
        for (salt, size) in sizes.into_iter().enumerate() {
            writer
                .write_all(&frame(&patterned_body(salt, size)))
                .unwrap();
        }
    });
    for (salt, size) in sizes.into_iter().enumerate() {
        assert!(
            read_frame(&mut client) == patterned_body(salt, size),
            "frame {salt} of {size} bytes"
        );
    }
    sender.join().unwrap();
}

fn patterned_body(salt: usize, size: usize) -> Vec<u8> {
    (0..size)
        .map(|index| b'A' + u8::try_from((index * 7 + salt) % 26).unwrap())
        .collect()
}

/// The server stops reading from a client that does not read its responses, but drops no request.
#[test]
fn reading_pauses_while_the_client_does_not_read_its_responses() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let mut writer = client.try_clone().unwrap();
    let count = 200;
    let sender = std::thread::spawn(move || {
        for salt in 0..count {
            writer
                .write_all(&frame(&patterned_body(salt, 256 << 10)))
                .unwrap();
        }
    });
    node.wait_until("the first started", |state| {
        !state.started_requests().is_empty()
    });
    let last = Cell::new(0);
    node.wait_until("it stopped reading", |state| {
        std::thread::park_timeout(Duration::from_millis(100));
        let now = state.started_bytes.load(Ordering::Relaxed);
        last.replace(now) == now
    });
    let last = last.get();
    // The client tries to send 50 MiB. The server must have stopped well before that: 30 MiB leaves
    // ample room for the socket buffers.
    assert!(last < 30 << 20, "{last} bytes were started");
    for salt in 0..count {
        assert!(
            read_frame(&mut client) == patterned_body(salt, 256 << 10),
            "answer {salt}"
        );
    }
    sender.join().unwrap();
}

/// The client sends 50 tiny requests, and does not read their large responses at first. The server
/// must stop starting the requests.
#[test]
fn the_number_of_unread_responses_is_limited() {
    let node = TestServer::start(limits());
    *node.state.long_response_bytes.lock() = 4 << 20;
    let mut client = node.connect();
    let many = ["l"; 50];
    client.write_all(&frames(&many)).unwrap();
    node.wait_until("the first started", |state| {
        !state.started_requests().is_empty()
    });
    std::thread::park_timeout(Duration::from_millis(300));
    let started = node.state.started_requests().len();
    // The bound is generous, because the kernel's buffers may hold some responses.
    assert!(started < 20, "{started} were started");
    for _ in 0..50 {
        assert_eq!(read_frame(&mut client).len(), 4 << 20);
    }
}

/// Regression: one client had a hundred requests in flight, and the other clients on its data core
/// waited until all were answered.
#[test]
fn a_client_with_many_requests_lets_others_have_their_turn() {
    let node = TestServer::start(ConnectionLimits {
        in_flight_count: 100,
        ..limits()
    });
    let gate = node.state.gate.lock();
    let mut busy = node.connect();
    // Connections alternate between the two data cores, so this extra connection puts `polite` on
    // the same thread as `busy`.
    let _elsewhere = node.connect();
    let mut polite = node.connect();
    // One round trip ensures that the thread is already serving `polite` when `busy` sends its
    // requests.
    polite.write_all(&frame(b"a")).unwrap();
    assert_eq!(read_text(&mut polite), "a");
    busy.write_all(&frames(&["c"; 100])).unwrap();
    node.wait_until("the first started", |state| {
        state.started_requests().len() > 1
    });
    polite.write_all(&frame(b"polite")).unwrap();
    drop(gate);
    assert_eq!(read_text(&mut polite), "polite");
    let started = node.state.started_requests();
    let before = started.iter().position(|frame| frame == b"polite");
    assert!(before.unwrap() < 50, "{before:?}");
    for _ in 0..100 {
        assert_eq!(read_text(&mut busy), "c");
    }
}

/// Regression: clients that announced large frames and sent almost none of their bytes used up the
/// whole memory budget.
#[test]
fn a_partial_frame_does_not_reserve_memory_for_its_whole_announced_size() {
    let node = TestServer::start(limits());
    let stalled: Vec<_> = (0..20)
        .map(|_| {
            let mut client = node.connect();
            client.write_all(&(1_u32 << 20).to_be_bytes()).unwrap();
            client.write_all(&patterned_body(0, 100)).unwrap();
            client
        })
        .collect();
    let mut client = node.connect();
    for salt in 0..5 {
        client
            .write_all(&frame(&patterned_body(salt, 900 << 10)))
            .unwrap();
        assert!(read_frame(&mut client) == patterned_body(salt, 900 << 10));
    }
    drop(stalled);
}

/// A guard under which no frame times out during a test. Otherwise the server could free memory by
/// closing a stalled connection.
fn guard_without_stall_timeout() -> Guard {
    Guard {
        frame_within: Duration::from_hours(1),
        ..Guard::default()
    }
}

/// Connects, and sends the size prefix of the frame `whole`, for which the server reserves memory.
/// The prefix follows a short request in the same write, so the response to that request shows that
/// the server has read it.
fn begin_frame(node: &TestServer, whole: &[u8]) -> Client {
    let mut client = node.connect();
    client
        .set_write_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    let mut bytes = frame(b"a1");
    bytes.extend_from_slice(&whole[..SIZE_PREFIX_BYTES]);
    client.write_all(&bytes).unwrap();
    assert_eq!(read_text(&mut client), "a1");
    client
}

/// Two frames are each larger than the listener's budget of 4 MiB, and both hold a part of it.
/// Neither can complete unless it may exceed the budget.
#[test]
fn partial_frames_that_fill_the_budget_still_complete() {
    let node = TestServer::start_with_stall_settings(limits(), 100, guard_without_stall_timeout());
    let whole = frame(&patterned_body(0, 5 << 20));
    let body = &whole[SIZE_PREFIX_BYTES..];
    let clients = [begin_frame(&node, &whole), begin_frame(&node, &whole)];
    std::thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || {
                client.write_all(body).unwrap();
                assert!(read_frame(&mut client) == body);
            });
        }
    });
}

/// A connection limits the total size of its unread responses. Limiting only the number of requests
/// would not be enough, because a few small requests can have very large responses.
#[test]
fn the_total_size_of_unread_responses_is_limited() {
    let node = TestServer::start(ConnectionLimits {
        in_flight_count: 100,
        ..limits()
    });
    *node.state.long_response_bytes.lock() = 2 << 20;
    let mut client = node.connect();
    client.write_all(&frames(&["l"; 50])).unwrap();
    node.wait_until("the first started", |state| {
        !state.started_requests().is_empty()
    });
    std::thread::park_timeout(Duration::from_millis(200));
    let started = node.state.started_requests().len();
    // The bound is generous, because the kernel's buffers may hold some responses.
    assert!(started < 10, "{started} were started");
    for _ in 0..50 {
        assert_eq!(read_frame(&mut client).len(), 2 << 20);
    }
}

#[test]
fn requests_in_flight_are_bounded_in_count() {
    let node = TestServer::start(limits());
    let mut client = node.connect();
    let many = ["w"; 10];
    client.write_all(&frames(&many)).unwrap();
    node.wait_until("four started", |state| state.started_requests().len() == 4);
    std::thread::park_timeout(Duration::from_millis(50));
    assert_eq!(node.state.started_requests().len(), 4);
    for _ in 0..10 {
        node.state.finish_waiting.notify_one();
        assert_eq!(read_text(&mut client), "w");
    }
}

#[test]
fn an_idle_connection_is_closed() {
    let node = TestServer::start(ConnectionLimits {
        idle: Duration::from_secs(1),
        ..limits()
    });
    let mut client = node.connect();
    client.write_all(&frame(b"a1")).unwrap();
    assert_eq!(read_to_end(&mut client), frame(b"a1"));
}

/// Regression: one client announced a large frame and never sent the body. The frame reserved the
/// whole memory budget, so the node answered no requests.
#[test]
fn a_stalled_frame_times_out_while_other_clients_are_served() {
    let guard = Guard {
        frame_within: Duration::from_millis(500),
        ..Guard::default()
    };
    let node = TestServer::start_with_stall_settings(limits(), 100, guard);
    let mut stalled = node.connect();
    stalled.write_all(&frame(b"a1")).unwrap();
    stalled.write_all(&(8_u32 << 20).to_be_bytes()).unwrap();
    assert_eq!(read_text(&mut stalled), "a1");
    let mut client = node.connect();
    client
        .write_all(&frame(&patterned_body(1, 100 << 10)))
        .unwrap();
    assert!(read_frame(&mut client) == patterned_body(1, 100 << 10));
    assert_eq!(read_to_end(&mut stalled), b"");
}

/// With `small_in_flight_bytes`, small frames use a separate memory budget. Its purpose is that
/// Raft votes and heartbeats need not wait for large frames, such as snapshots.
#[test]
fn small_frames_are_served_while_a_large_frame_is_incomplete() {
    let guard = Guard {
        small_in_flight_bytes: Some(1 << 20),
        ..guard_without_stall_timeout()
    };
    let node = TestServer::start_with_stall_settings(limits(), 100, guard);
    let whole = frame(&patterned_body(0, 8 << 20));
    let body = &whole[SIZE_PREFIX_BYTES..];
    let (front, rest) = body.split_at(7 << 20);
    let mut large = begin_frame(&node, &whole);
    // The sockets' buffers are small, so the write returns only once the server has read most of
    // `front`. The frame then holds more than the listener's budget of 4 MiB.
    socket2::SockRef::from(&large)
        .set_send_buffer_size(256 << 10)
        .unwrap();
    large.write_all(front).unwrap();
    let mut client = node.connect();
    for size in [1, SMALL_BUFFER_BYTES] {
        client
            .write_all(&frame(&patterned_body(size, size)))
            .unwrap();
        assert!(read_frame(&mut client) == patterned_body(size, size));
    }
    // The server has not closed `large` to make room.
    large.write_all(rest).unwrap();
    assert!(read_frame(&mut large) == body);
}

#[test]
fn connections_above_the_limit_are_refused() {
    let node = TestServer::start_with_connection_limit(limits(), 2);
    let mut first = node.connect();
    let mut second = node.connect();
    for client in [&mut first, &mut second] {
        client.write_all(&frame(b"a")).unwrap();
        assert_eq!(read_text(client), "a");
    }
    assert_eq!(read_to_end(&mut node.connect()), b"");
    drop(first);
    node.wait_until("a place is free", |_| {
        let mut client = node.connect();
        client.write_all(&frame(b"a")).is_ok() && client.read(&mut [0; 5]).is_ok_and(|n| n > 0)
    });
}

#[test]
fn a_shutdown_answers_the_requests_in_flight() {
    let mut node = TestServer::start(limits());
    let mut client = node.connect();
    client.write_all(&frame(b"w1")).unwrap();
    node.wait_until("it started", |state| state.started_requests().len() == 1);
    let server = node.server.take().unwrap();
    let stopping = std::thread::spawn(move || server.stop());
    std::thread::park_timeout(Duration::from_millis(30));
    node.state.finish_waiting.notify_one();
    assert_eq!(read_to_end(&mut client), frame(b"w1"));
    stopping.join().unwrap();
}

#[test]
fn a_port_in_use_is_an_error_at_start() {
    let first = bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let second = bind(first.local_address());
    assert!(matches!(second, Err(StartError::Bind { .. })));
}

/// File ranges arrive unchanged, both below and above the size threshold for `sendfile`.
#[test]
fn file_ranges_reach_the_client_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("segment");
    let content = patterned_body(3, 5 << 20);
    std::fs::write(&path, &content).unwrap();
    let file = Arc::new(NeverTruncatedFile(
        StdFs.open(&path, OpenMode::Read).unwrap(),
    ));
    let node = TestServer::start(limits());
    let mut client = node.connect();
    for (position, len) in [
        (0, 1),
        (10, 4096),
        (3, 65_536),
        (1, 600_000),
        (77, 5_000_000),
    ] {
        let slice = FileSlice {
            file: file.clone(),
            position,
            len,
        };
        *node.state.file.lock() = Some(slice);
        client.write_all(&frames(&["f", "after"])).unwrap();
        let start = usize::try_from(position).unwrap();
        let end = start + usize::try_from(len).unwrap();
        assert!(
            read_frame(&mut client) == content[start..end],
            "{len} bytes at {position}"
        );
        assert_eq!(read_text(&mut client), "after");
    }
}

/// A data core caches the last file range that it has read. On an idle thread, that cache must not
/// keep a deleted segment open.
#[test]
fn an_idle_thread_drops_its_cached_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("segment");
    std::fs::write(&path, "records").unwrap();
    let file = Arc::new(NeverTruncatedFile(
        StdFs.open(&path, OpenMode::Read).unwrap(),
    ));
    let node = TestServer::start(limits());
    let slice = FileSlice {
        file: file.clone(),
        position: 0,
        len: 7,
    };
    *node.state.file.lock() = Some(slice);
    let mut client = node.connect();
    client.write_all(&frame(b"f")).unwrap();
    assert_eq!(read_text(&mut client), "records");
    *node.state.file.lock() = None;
    node.wait_until("the file is let go", |_| Arc::strong_count(&file) == 1);
}

/// If a response refers to bytes beyond the end of a file, the server closes the connection. It
/// cannot send a shorter response, because the response's size has already been fixed.
#[test]
fn a_file_that_is_too_short_closes_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("segment");
    std::fs::write(&path, patterned_body(0, 100_000)).unwrap();
    let file = Arc::new(NeverTruncatedFile(
        StdFs.open(&path, OpenMode::Read).unwrap(),
    ));
    let node = TestServer::start(limits());
    for len in [1000, 90_000] {
        let slice = FileSlice {
            file: file.clone(),
            position: 99_500,
            len,
        };
        *node.state.file.lock() = Some(slice);
        let mut client = node.connect();
        client.write_all(&frame(b"f")).unwrap();
        let received = read_to_end(&mut client);
        assert!(received.len() < usize::try_from(len).unwrap());
    }
}

#[test]
fn the_idle_timeout_ends_a_closing_connection_whose_client_never_reads() {
    let node = TestServer::start(ConnectionLimits {
        idle: Duration::from_secs(1),
        ..limits()
    });
    *node.state.long_response_bytes.lock() = 900_000;
    let mut client = node.connect();
    client.write_all(&frames(&["l", "x"])).unwrap();
    node.wait_until("both started", |state| state.started_requests().len() == 2);
    let counts = node.server.as_ref().unwrap().counts();
    node.wait_until("the connection is closed", |_| counts.open() == 0);
}

#[test]
fn a_stalled_small_frame_is_dropped_early_if_another_waits_for_memory() {
    let guard = Guard {
        small_in_flight_bytes: Some(100),
        // This timeout alone would close `stalled` too late, because `client` gives up reading
        // after 20 s. So the test passes only if the server notices that `client` is waiting for
        // memory, and closes `stalled` early.
        frame_within: Duration::from_secs(24),
        ..Guard::default()
    };
    let node = TestServer::start_with_stall_settings(limits(), 100, guard);
    let mut stalled = node.connect();
    let mut bytes = frame(b"a1");
    bytes.extend(98_u32.to_be_bytes());
    stalled.write_all(&bytes).unwrap();
    assert_eq!(read_text(&mut stalled), "a1");
    let mut client = node.connect();
    client.write_all(&frame(b"a vote")).unwrap();
    assert_eq!(read_text(&mut client), "a vote");
}
