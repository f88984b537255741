//! The inactivity timeout of a request. It limits only the time without progress, so a transfer
//! over a slow link may take as long as it needs.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpErrorKind, HttpRequestBody, HttpResponseBody};
use ottla_security::http;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

pub(crate) const SILENT: &str = "timeout: no answer in time (remote.storage.request.timeout.ms)";

const PIECE_BYTES: usize = 128 << 10;

/// The default limit of Linux for the send buffer of a socket.
const BUFFERED_BYTES_MAX: u32 = 4 << 20;

const DOUBLINGS_MAX: u32 = 3;

/// The number of times that the extension of an upload's timeout is doubled. It grows when an
/// upload times out, because the link may be slower than assumed.
#[derive(Debug, Default)]
pub(super) struct TimeoutStretch(AtomicU32);

impl TimeoutStretch {
    /// Records that a request of this size was answered within the plain timeout. A large request
    /// resets the doubling.
    pub(super) fn was_fast(&self, bytes: usize) {
        if bytes > PIECE_BYTES {
            self.0.store(0, Ordering::Relaxed);
        }
    }
}

/// A request body that signals `taken` each time the connection reads a piece of it.
struct PiecewiseBody {
    body: HttpRequestBody,
    rest: Bytes,
    left: usize,
    taken: Arc<Notify>,
}

impl Body for PiecewiseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(task)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        let size = self.rest.len().min(PIECE_BYTES);
        self.left -= size;
        self.taken.notify_one();
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(size)))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left as u64)
    }
}

/// The body to send, and a future that completes when the request has stopped making progress.
///
/// The progress of bytes in the socket's send buffer is not visible here. The timeout is therefore
/// extended by `inactivity_timeout` times the factor of `stretch` for each MiB that may be
/// buffered, and by twice the time that the earlier bytes took. If the bytes do not move, the
/// kernel closes the connection earlier (`TCP_USER_TIMEOUT`).
pub(super) fn sending(
    body: HttpRequestBody,
    inactivity_timeout: Duration,
    stretch: &TimeoutStretch,
) -> (reqwest::Body, impl Future<Output = ()>) {
    let left = body.content_length();
    let taken = Arc::new(Notify::new());
    let buffered = u32::try_from(left)
        .unwrap_or(u32::MAX)
        .min(BUFFERED_BYTES_MAX);
    let doublings = stretch.0.load(Ordering::Relaxed);
    let extended = inactivity_timeout
        .saturating_add(inactivity_timeout.saturating_mul(buffered << doublings) / (1 << 20));
    let pieces = PiecewiseBody {
        body,
        rest: Bytes::new(),
        left,
        taken: taken.clone(),
    };
    let silent = async move {
        let began = Instant::now();
        let mut within = inactivity_timeout;
        while timeout(within, taken.notified()).await.is_ok() {
            within = extended.saturating_add(2 * began.elapsed());
        }
        if left > PIECE_BYTES {
            stretch
                .0
                .fetch_max((doublings + 1).min(DOUBLINGS_MAX), Ordering::Relaxed);
        }
    };
    (reqwest::Body::wrap(pieces), silent)
}

/// A body that fails after `limit` bytes, or when nothing has arrived for `inactivity_timeout`.
pub(super) fn receiving(
    body: reqwest::Body,
    limit: usize,
    inactivity_timeout: Duration,
) -> HttpResponseBody {
    let body = Limited::new(body.map_err(http::HttpError::from), limit);
    let frames = stream::try_unfold(body, move |mut body| async move {
        let frame = timeout(inactivity_timeout, body.frame())
            .await
            .map_err(|_| SILENT)?;
        frame.transpose().map(|frame| frame.map(|it| (it, body)))
    });
    HttpResponseBody::new(StreamBody::new(
        frames.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error)),
    ))
}
