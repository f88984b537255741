//! A proxy that holds back one request, so that a test can cause a fault at exactly that moment.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use ottla::wire::api::ApiKey;

use super::PATIENCE;

/// The request goes on when this is dropped.
type Held = SyncSender<()>;

/// Passes on all requests to a broker, except the first of one API.
pub(crate) struct Trap(Receiver<Held>);

impl Trap {
    pub(crate) fn open(front: SocketAddr, behind: SocketAddr, api: ApiKey) -> Self {
        let listener = TcpListener::bind(front).unwrap();
        let (catcher, caught) = sync_channel(1);
        let catcher = Arc::new(Mutex::new(Some(catcher)));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let catcher = catcher.clone();
                thread::spawn(move || forward(client, behind, api, &catcher));
            }
        });
        Self(caught)
    }

    /// Waits for the request, runs `fault`, and then lets the request go on.
    pub(crate) fn spring(self, fault: impl FnOnce()) {
        let _held = self.0.recv_timeout(PATIENCE).unwrap();
        fault();
    }
}

fn forward(
    mut client: TcpStream,
    behind: SocketAddr,
    api: ApiKey,
    catcher: &Mutex<Option<SyncSender<Held>>>,
) -> io::Result<()> {
    let mut broker = TcpStream::connect(behind)?;
    let mut from_broker = broker.try_clone()?;
    let mut to_client = client.try_clone()?;
    thread::spawn(move || {
        let _ = io::copy(&mut from_broker, &mut to_client);
        to_client.shutdown(Shutdown::Both)
    });
    let mut size = [0; 4];
    while client.read_exact(&mut size).is_ok() {
        let mut request = vec![0; usize::try_from(u32::from_be_bytes(size)).unwrap()];
        client.read_exact(&mut request)?;
        let is_wanted = request.starts_with(&api.code().to_be_bytes());
        let armed = catcher.lock().unwrap().take_if(|_| is_wanted);
        if let Some(catcher) = armed {
            let (held, released) = sync_channel(0);
            catcher.send(held).unwrap();
            let _ = released.recv();
        }
        broker.write_all(&[&size[..], &request].concat())?;
    }
    broker.shutdown(Shutdown::Both)
}
