//! Tests of the data path. They send encoded requests to a broker that has real logs on a simulated
//! disk, and decode its responses.

mod cold;
mod fetch;
mod first_batches;
mod groups;
mod offsets;
mod produce;
mod resting;
mod window;

use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_storage::batch::{BatchBuilder, Compression, CompressionLevels, NewRecord};
use ottla_storage::log_dir::{LogDir, LogDirOptions, Tuning};
use ottla_telemetry::clock;
use ottla_wire::header::{RequestHeader, decode_response_header};
use ottla_wire::messages::Request;
use ottla_wire::reader::Reader;
use ottla_wire::writer::Piece;
use ottla_wire::{Uuid, frame};

use super::*;
use crate::reply::{CloseReason, Service};
use crate::request::dispatch::Dispatcher;

/// Starts a data directory on the simulated disk. The directory has no I/O threads, so the caller
/// must spawn `run_log_dir_io_loop` for it.
pub(super) fn start_log_dir(disk: &SimDisk, number: usize, map: Arc<ReplicaMap>) -> Arc<LogDir> {
    let path = PathBuf::from(format!("/data{number}"));
    let mut options = LogDirOptions::new(
        path,
        Arc::new(disk.mount()),
        Arc::new(clock::SystemClock),
        map,
        1,
    );
    options.tuning = Tuning {
        threads: 0,
        ballast_bytes: 0,
        ..Tuning::default()
    };
    Arc::new(LogDir::start(options).unwrap())
}

pub(super) async fn run_log_dir_io_loop(dir: Arc<LogDir>) {
    loop {
        dir.run_pending();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// One client's connection.
struct Client {
    dispatcher: Dispatcher,
}

impl TestNode {
    fn client(&self) -> Client {
        let connection = ConnectionContext::new(
            "PLAINTEXT".into(),
            ([127, 0, 0, 1], 4242).into(),
            ANONYMOUS.into(),
        );
        let dispatcher = Dispatcher::new(self.broker.clone(), self.core.clone(), connection);
        Client { dispatcher }
    }

    /// Appends one record to partition 0 of "t".
    pub(in crate::handler) async fn append(&self) {
        assert_eq!(self.try_append().await, ErrorCode::None);
    }

    /// Tries to append one record to partition 0 of topic "t", and returns the response's error
    /// code.
    pub(in crate::handler) async fn try_append(&self) -> ErrorCode {
        let answer = produce::produce(self, &self.client(), 9, &batch_of(1, 10)).await;
        answer.error_code
    }

    fn topic_id(&self, name: &str) -> Uuid {
        self.broker
            .metadata
            .image()
            .topics()
            .by_name(name)
            .unwrap()
            .id()
            .uuid()
    }
}

/// The outcome of a request: the bytes of its response, no response, or a closed connection.
type RequestOutcome = Result<Option<Bytes>, CloseReason>;

impl Client {
    fn start_request<R: Request>(&self, request: &R, version: i16) -> Reply {
        let header = RequestHeader {
            api: R::API,
            version,
            correlation_id: 9,
            client_id: Some("test".into()),
        };
        let encoded = frame::encode_request(&header, |w| request.encode(w, version)).unwrap();
        let bytes = encoded.into_bytes().unwrap();
        self.dispatcher.start(BytesMut::from(&bytes[4..]))
    }

    async fn call<R: Request>(&self, request: &R, version: i16) -> Bytes {
        await_outcome(self.start_request(request, version))
            .await
            .unwrap()
            .expect("an answer")
    }
}

async fn await_outcome(mut reply: Reply) -> RequestOutcome {
    loop {
        match reply {
            Reply::Ready(response) => {
                let mut bytes = BytesMut::new();
                for piece in response.segments.pieces {
                    match piece {
                        Piece::Bytes(piece) => bytes.extend_from_slice(&piece),
                        Piece::External(range) => {
                            let slice = &response.files[usize::try_from(range.token).unwrap()];
                            assert_eq!(slice.len, range.len);
                            let mut part = vec![0; usize::try_from(slice.len).unwrap()];
                            let file = slice.file.file().unwrap();
                            assert_eq!(
                                file.read_at(&mut part, slice.position).unwrap(),
                                part.len()
                            );
                            bytes.extend_from_slice(&part);
                        }
                    }
                }
                return Ok(Some(bytes.freeze()));
            }
            Reply::Silent => return Ok(None),
            Reply::Close(reason) => return Err(reason),
            Reply::Waiting(pending) | Reply::Held(pending) => reply = pending.await,
        }
    }
}

/// Decodes a response, and asserts that no bytes are left over.
fn decode_response<R: Request>(bytes: &Bytes, version: i16) -> R::Response<'_> {
    let mut reader = Reader::new(&bytes[4..]);
    assert_eq!(decode_response_header(&mut reader, R::API, version), Ok(9));
    let response = R::decode_response(&mut reader, version).unwrap();
    reader.finish().unwrap();
    response
}

/// A batch of `count` records, each with a value of `size` bytes.
fn batch_of(count: usize, size: usize) -> Vec<u8> {
    build_batch(BatchBuilder::new(), count, size)
}

fn compressed_batch(codec: Compression) -> Vec<u8> {
    build_batch(
        BatchBuilder::new().compression(codec, CompressionLevels::default()),
        3,
        100,
    )
}

fn build_batch(mut builder: BatchBuilder, count: usize, size: usize) -> Vec<u8> {
    let value = vec![b'v'; size];
    for _ in 0..count {
        let record = NewRecord {
            timestamp: clock::wall(),
            value: Some(&value),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
    }
    builder.build().unwrap()
}
