//! A proxy in front of a node's quorum listener. It recognises the brokers' calls, and can lose or
//! repeat single ones.
//!
//! - It runs in the node's process, so it is paused and killed with it, and the port refuses
//!   connections when the node is down.
//! - It does only what a network can do: a connection breaks before or after a call arrives, or a
//!   call arrives after its sender has timed out. Heartbeats and the quorum's own traffic pass
//!   untouched.
//! - It reads orders from stdin, one per line. It reports each call as a line on stderr, which is
//!   also the node's log.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ottla::wire::api::ControllerApi;
use ottla::wire::envelope::BrokerCall;
use ottla::wire::private::{PrivateApi, PrivateRequest};
use ottla_platform::sync::Mutex;

/// The prefixes of the lines that report an incoming call, a lost request or answer, and a repeated
/// call.
pub(crate) const CALL: &str = "relay: call";
pub(crate) const LOST: &str = "relay: lost";
pub(crate) const REPEATED: &str = "relay: repeated";
/// The number of recent calls that are kept so that they can be repeated.
const KEPT_MAX: usize = 256;
/// How long the answer to a repeated call is waited for.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The length of a frame's size prefix.
const SIZE_BYTES: usize = 4;

/// An order that sets how a relay treats calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Order {
    /// Everything arrives.
    #[default]
    Pass,
    /// Requests to change an ISR do not arrive. Their leaders send them again unchanged, so they
    /// arrive late.
    HoldIsrChanges,
    /// Calls arrive, and their answers do not.
    LoseAnswers,
    /// The latest calls arrive once more.
    Repeat,
}

impl Order {
    const ALL: [Self; 4] = [
        Self::Pass,
        Self::HoldIsrChanges,
        Self::LoseAnswers,
        Self::Repeat,
    ];

    /// Its line on stdin, and its name in histories.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass-calls",
            Self::HoldIsrChanges => "hold-isr-changes",
            Self::LoseAnswers => "lose-answers",
            Self::Repeat => "repeat-calls",
        }
    }
}

/// The address at which a node listens if its relay is at `front`.
pub(crate) fn behind(front: SocketAddr) -> SocketAddr {
    (Ipv4Addr::new(127, 0, 0, 2), front.port()).into()
}

/// Listens at `front` for as long as the process lives.
///
/// # Errors
/// The address is taken.
pub fn start(front: SocketAddr) -> io::Result<()> {
    let relay = Relay::listen(TcpListener::bind(front)?, behind(front));
    thread::spawn(move || {
        let named = |line: String| Order::ALL.into_iter().find(|order| order.name() == line);
        for order in io::stdin().lines().map_while(Result::ok).filter_map(named) {
            relay.obey(order);
        }
    });
    Ok(())
}

#[derive(Clone, Debug)]
struct Relay {
    node: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    order: Order,
    kept: VecDeque<Vec<u8>>,
}

impl Relay {
    fn listen(listener: TcpListener, node: SocketAddr) -> Self {
        let relay = Self {
            node,
            state: Arc::default(),
        };
        let serving = relay.clone();
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let relay = serving.clone();
                // Whatever goes wrong, the caller sees its connection end.
                thread::spawn(move || relay.serve(&caller));
            }
        });
        relay
    }

    fn obey(&self, order: Order) {
        if order != Order::Repeat {
            self.state.lock().order = order;
            return;
        }
        let calls = std::mem::take(&mut self.state.lock().kept);
        let relay = self.clone();
        thread::spawn(move || {
            calls
                .iter()
                .try_for_each(|call| relay.deliver(call).map(|()| tell(REPEATED)))
        });
    }

    /// Delivers a call to the node, and discards the answer.
    fn deliver(&self, call: &[u8]) -> io::Result<()> {
        let mut node = TcpStream::connect(self.node)?;
        node.set_read_timeout(Some(ANSWER_WITHIN))?;
        node.write_all(call)?;
        read_frame(&node).map(drop)
    }

    fn serve(&self, caller: &TcpStream) -> io::Result<()> {
        let node = &TcpStream::connect(self.node)?;
        caller.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let end = || [caller, node].map(|stream| stream.shutdown(Shutdown::Both));
        thread::scope(|scope| {
            scope.spawn(|| (io::copy(&mut { node }, &mut { caller }), end()));
            let carried = self.carry_calls(caller, node);
            let _ = end();
            carried
        })
    }

    /// Forwards the caller's frames to the node. Returns when the connection should be broken.
    fn carry_calls(&self, caller: &TcpStream, mut node: &TcpStream) -> io::Result<()> {
        loop {
            let frame = read_frame(caller)?;
            let Some((api, sender)) = call_in(&frame) else {
                node.write_all(&frame)?;
                continue;
            };
            tell(&format!("{CALL} {api:?} of node {sender}"));
            match self.keep(&frame) {
                Order::HoldIsrChanges if api == ControllerApi::AlterPartition => break,
                Order::LoseAnswers => break self.deliver(&frame)?,
                _ => node.write_all(&frame)?,
            }
        }
        tell(LOST);
        Ok(())
    }

    /// Remembers a call, and returns the current order.
    fn keep(&self, call: &[u8]) -> Order {
        let mut state = self.state.lock();
        if state.kept.len() == KEPT_MAX {
            state.kept.pop_front();
        }
        state.kept.push_back(call.to_vec());
        state.order
    }
}

/// Reads a frame, including its size prefix.
fn read_frame(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; SIZE_BYTES];
    stream.read_exact(&mut size)?;
    let mut frame = Vec::with_capacity(1024);
    frame.extend(size);
    let mut body = stream.take(u32::from_be_bytes(size).into());
    body.read_to_end(&mut frame)?;
    if body.limit() > 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(frame)
}

/// The kind and the sender of a broker's call, unless it is a heartbeat.
fn call_in(frame: &[u8]) -> Option<(ControllerApi, i32)> {
    let request = PrivateRequest::decode(frame.get(SIZE_BYTES..)?).ok();
    let request = request.filter(|request| request.api == PrivateApi::Broker)?;
    let call = BrokerCall::decode(request.body).ok()?;
    let api = ControllerApi::from_code(call.api_key)?;
    (api != ControllerApi::BrokerHeartbeat).then_some((api, call.envelope.sender))
}

fn tell(line: &str) {
    // Use a single write, because the node's log goes to the same file.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use ottla::wire::Uuid;
    use ottla::wire::envelope::Envelope;

    use super::*;

    const ALTER_PARTITION: i16 = 56;
    const REGISTRATION: i16 = 62;
    const HEARTBEAT: i16 = 63;

    fn call(api_key: i16) -> Vec<u8> {
        let envelope = Envelope {
            cluster: Uuid::nil(),
            sender: 2,
            sender_epoch: 1,
            addressee: 1,
            image_version: 0,
            image_digest: 0,
        };
        let call = BrokerCall {
            envelope,
            api_key,
            api_version: 0,
            message: &[],
        };
        let body = &call.encode().unwrap();
        let request = PrivateRequest {
            api: PrivateApi::Broker,
            correlation_id: 0,
            body,
        };
        request.encode().unwrap().into_bytes().unwrap().into()
    }

    #[test]
    fn single_calls_are_lost_and_repeated() {
        let [front, node] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let address = front.local_addr().unwrap();
        let relay = Relay::listen(front, node.local_addr().unwrap());
        let (arrives, arrived) = sync_channel(16);
        thread::spawn(move || {
            for mut stream in node.incoming().flatten() {
                let arrives = arrives.clone();
                thread::spawn(move || {
                    while let Ok(frame) = read_frame(&stream) {
                        arrives.send(frame.clone()).unwrap();
                        stream.write_all(&frame).unwrap();
                    }
                });
            }
        });
        let is_answered = |api_key| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(&call(api_key)).unwrap();
            read_frame(&stream).is_ok()
        };
        relay.obey(Order::HoldIsrChanges);
        assert!(!is_answered(ALTER_PARTITION));
        relay.obey(Order::LoseAnswers);
        assert!(!is_answered(REGISTRATION));
        assert!(is_answered(HEARTBEAT));
        relay.obey(Order::Repeat);
        let expected = [REGISTRATION, HEARTBEAT, ALTER_PARTITION, REGISTRATION].map(call);
        assert_eq!(arrived.iter().take(4).collect::<Vec<_>>(), expected);
    }
}
