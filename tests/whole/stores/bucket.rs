//! A versioned bucket in memory that speaks enough of S3. A test can answer any request in its
//! place.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla::config::{NodeConfig, Sources};
use ottla_remote::Cloud;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// It is valid base64, so it also serves as a key for Azure.
pub(super) const SECRET: &str = "TheSecretOfTheBucket";
pub(super) const GOOGLE_KEY: &str =
    r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
const PIECE_BYTES: usize = 128 << 10;

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The request line and the headers.
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

/// The status with any further header lines, and the body.
pub(super) type Answer = (String, Vec<u8>);
type Habit = dyn Fn(&Request) -> Option<Answer> + Send + Sync;

pub(super) struct Bucket {
    pub(super) address: SocketAddr,
    pub(super) objects: Mutex<BTreeMap<String, Vec<u8>>>,
    pub(super) heads: Mutex<Vec<String>>,
    /// The time that each piece of a body takes.
    pub(super) piece_ms: AtomicU64,
    habit: Box<Habit>,
}

pub(super) fn refusal(status: &str, code: &str, message: &str) -> Answer {
    (
        status.to_owned(),
        format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>").into(),
    )
}

#[expect(clippy::disallowed_methods, reason = "the store is slow on purpose")]
pub(super) fn pause(millis: u64) {
    std::thread::sleep(Duration::from_millis(millis));
}

impl Bucket {
    pub(super) fn with(
        habit: impl Fn(&Request) -> Option<Answer> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Self::start(Box::new(habit), None)
    }

    pub(super) fn start(habit: Box<Habit>, tls: Option<Arc<ServerConfig>>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let bucket = Arc::new(Self {
            address: listener.local_addr().unwrap(),
            objects: Mutex::default(),
            heads: Mutex::default(),
            piece_ms: AtomicU64::new(0),
            habit,
        });
        let shared = bucket.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let bucket = shared.clone();
                let tls = tls.clone();
                std::thread::spawn(move || match tls {
                    Some(tls) => bucket.serve(StreamOwned::new(
                        ServerConnection::new(tls).unwrap(),
                        socket,
                    )),
                    None => bucket.serve(socket),
                });
            }
        });
        bucket
    }

    pub(super) fn open(&self, scheme: &str, timeout_ms: u64) -> Cloud {
        let secret = if scheme == "gs" { GOOGLE_KEY } else { SECRET };
        let flags = [
            ("endpoint", format!("http://{}", self.address)),
            ("access.key", "me".to_owned()),
            ("secret.key", secret.to_owned()),
            ("request.timeout.ms", timeout_ms.to_string()),
        ];
        let flags = flags
            .map(|(key, value)| (format!("remote.storage.{key}"), value))
            .into();
        let config = NodeConfig::load(&Sources {
            flags,
            ..Sources::default()
        })
        .unwrap();
        Cloud::open(&format!("{scheme}://b/p"), &config.remote, Rc::default()).unwrap()
    }

    pub(super) fn has_seen(&self, text: &str) -> bool {
        self.heads
            .lock()
            .unwrap()
            .iter()
            .any(|it| it.contains(text))
    }

    fn serve(&self, stream: impl Read + Write) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while stream.read_line(&mut head)? > 2 {}
        let length = head
            .lines()
            .find_map(|it| it.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
        for piece in body.chunks_mut(PIECE_BYTES) {
            pause(self.piece_ms.load(Ordering::Relaxed));
            stream.read_exact(piece)?;
        }
        self.heads.lock().unwrap().push(head.clone());
        let request = Request { head, body };
        let answer = (self.habit)(&request).or_else(|| self.answer(request));
        let (status, body) = answer.unwrap_or_else(|| refusal("404 Not Found", "NoSuchKey", ""));
        let stream = stream.get_mut();
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 {status}\r\netag: \"1\"\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
        )?;
        for piece in body.chunks(PIECE_BYTES) {
            pause(self.piece_ms.load(Ordering::Relaxed));
            stream.write_all(piece)?;
        }
        stream.flush()
    }

    fn answer(&self, Request { head, body }: Request) -> Option<Answer> {
        let target = head.split(' ').nth(1)?.replace("%2F", "/");
        let mut objects = self.objects.lock().unwrap();
        let body = if head.starts_with("PUT") {
            objects.insert(target.split_once("/b/")?.1.to_owned(), body);
            Vec::new()
        } else if head.starts_with("POST") {
            let body = String::from_utf8(body).ok()?;
            let keys = body
                .split("<Key>")
                .skip(1)
                .filter_map(|it| it.split('<').next());
            // The name of an object says whether it can be deleted.
            let rows = keys.map(|key| {
                if let Some((_, code)) = key.split_once("fails-") {
                    format!(
                        "<Error><Key>{key}</Key><Code>{code}</Code><Message>No</Message></Error>"
                    )
                } else {
                    objects.remove(key);
                    format!("<Deleted><Key>{key}</Key></Deleted>")
                }
            });
            format!("<DeleteResult>{}</DeleteResult>", rows.collect::<String>()).into()
        } else if let Some((_, query)) = target.split_once("prefix=") {
            let prefix = query.split('&').next()?;
            let rows = objects.iter().filter_map(|(key, bytes)| {
                Some(match key.strip_prefix(prefix)?.split_once('/') {
                    Some((first, _)) if target.contains("delimiter") => {
                        format!(
                            "<CommonPrefixes><Prefix>{prefix}{first}/</Prefix></CommonPrefixes>"
                        )
                    }
                    _ => format!(
                        "<Contents><Key>{key}</Key><Size>{}</Size>\
                         <LastModified>2020-01-01T00:00:00Z</LastModified></Contents>",
                        bytes.len()
                    ),
                })
            });
            format!(
                "\u{feff}<ListBucketResult>{}</ListBucketResult>",
                rows.collect::<String>()
            )
            .into()
        } else {
            objects.get(target.split_once("/b/")?.1)?.clone()
        };
        Some(("200 OK\r\nx-amz-version-id: 1".to_owned(), body))
    }
}
