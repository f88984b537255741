//! One client's connection, on one core for life.
//!
//! - W2: requests start in order and are answered in order; they may overlap in waiting. A request
//!   that is held holds back the start of the later ones.
//! - Back-pressure is not reading: a connection reads only while its requests in flight are below
//!   their limits in count and bytes, and so are its answers, so a client that does not read them stops itself.
//! - It has its turn as the others of its core have: after some time, or so many bytes, they are next, whatever it has sent.
//! - A client over its quota gets its answers, and no further request is read or started until the quota has caught up (KIP-219).
//! - An idle connection holds no buffer.
//! - A connection ends with one log line if the client broke the protocol, quietly if it left.

mod end;
mod turn;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use ottla_wire::frame::{self, FrameError};
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Instant, Sleep};

pub(crate) use self::end::{End, client_id};
use self::turn::{Turn, give_way};
use super::admit::Admitted;
use super::buffer::{Budget, LARGE, Pool, SMALL, Share};
use super::last_read;
use super::output::{Output, Progress};
use super::pace::Pace;
use super::session::Session;
use super::stopwatch::Stopwatch;
use super::stream::Stream;
use crate::reply::{CloseReason, Holding, Pending, Reply, Response, Service};

/// Bytes that the size of a frame takes.
const SIZE_BYTES: usize = 4;
/// What one turn reads before other connections of the core have theirs, and after which time no further request begins.
const TURN_BYTES: usize = 4 << 20;
const TURN_TIME: Duration = Duration::from_micros(500);
/// Bytes of answers in memory that wait to be written, beyond which no request is started.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// How much longer than what has come of its first long frame a connection's buffer is.
const GROWTH: usize = 4;
/// How much more than a short frame's expected length a read asks for. A read that returns less shows that the socket is empty.
const READ_AHEAD: usize = 4 << 10;
/// A connection without requests keeps its queues only if they have room for at most this many.
const IDLE_SLOTS_MAX: usize = 16;

/// What a connection may use.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// `socket.request.max.bytes`.
    pub frame_bytes: u32,
    /// Requests that are started and not yet answered.
    pub in_flight_count: usize,
    /// Bytes of requests that are not yet answered; one request passes whatever its size.
    pub in_flight_bytes: usize,
    /// `connections.max.idle.ms`; anything beyond a year is never.
    pub idle: Duration,
}

/// What the connections of one core share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) pool: RefCell<Pool>,
    pub(crate) budget: Arc<Budget>,
    /// Counts frames of at most [`SMALL`] bytes in the other's stead.
    pub(crate) small_budget: Option<Arc<Budget>>,
    pub(crate) limits: ConnectionLimits,
    /// How long an incomplete frame may stand still.
    pub(crate) frame_within: Duration,
}

/// As good as never, and still a moment that a timer can be set to.
const IDLE_MAX: Duration = Duration::from_hours(365 * 24);

impl Shared {
    fn idle(&self) -> Duration {
        self.limits.idle.min(IDLE_MAX)
    }
}

/// A request that is not yet answered.
struct Slot {
    state: State,
    /// What its frame has taken of the budget, which parts of the frame may hold for longer.
    holding: Option<Holding>,
    /// Says that the pending answer may go on. `None` if nothing is pending, or it was not polled yet.
    wakeup: Option<Arc<Wakeup>>,
    stopwatch: Stopwatch,
}

enum State {
    Ready(Response),
    Silent,
    Close(CloseReason),
    Waiting(Pending),
    Held(Pending),
}

impl From<Reply> for State {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Ready(response) => Self::Ready(response),
            Reply::Silent => Self::Silent,
            Reply::Close(reason) => Self::Close(reason),
            Reply::Waiting(pending) => Self::Waiting(pending),
            Reply::Held(pending) => Self::Held(pending),
        }
    }
}

/// Tells the connection which of its requests may go on: the others are not asked.
struct Wakeup {
    is_due: AtomicBool,
    connection: Waker,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Release);
        self.connection.wake_by_ref();
    }
}

impl Slot {
    /// Polls what is pending until it is decided or really waits; whether something changed.
    fn poll(&mut self, turn: &Turn, cx: &mut Context<'_>) -> bool {
        let mut changed = false;
        while let State::Waiting(pending) | State::Held(pending) = &mut self.state {
            let wakeup = match &self.wakeup {
                Some(wakeup) if wakeup.connection.will_wake(cx.waker()) => wakeup,
                _ => self.wakeup.insert(Arc::new(Wakeup {
                    is_due: AtomicBool::new(true),
                    connection: cx.waker().clone(),
                })),
            };
            if !wakeup.is_due.swap(false, Ordering::AcqRel) {
                break;
            }
            let waker = Waker::from(wakeup.clone());
            self.stopwatch.waited();
            let polled = pending.as_mut().poll(&mut Context::from_waker(&waker));
            turn.note(self.stopwatch.worked());
            match polled {
                Poll::Ready(reply) => {
                    self.state = reply.into();
                    self.wakeup = None;
                }
                Poll::Pending => break,
            }
            changed = true;
        }
        changed
    }
}

pub(crate) struct Connection<S> {
    stream: Stream,
    /// Set if the listener has logins.
    session: Option<Rc<Session>>,
    service: S,
    shared: Rc<Shared>,
    /// The connection's own bytes in flight, within the node's.
    budget: Arc<Budget>,
    /// Received and not yet cut into frames. No capacity while idle.
    buffer: BytesMut,
    /// Bytes of the last frame: the next one is likely to be as long.
    last_frame: usize,
    longest_frame: usize,
    /// What the frame in `buffer` has taken of the budget, once its size is known: as much as has come, and some more.
    share: Option<Share>,
    /// Of the frame in `buffer`.
    pace: Pace,
    /// In the order of arrival.
    slots: VecDeque<Slot>,
    output: Output,
    /// One for each response in `output`.
    sending: VecDeque<Stopwatch>,
    /// The reason to end once what precedes is answered.
    end: Option<End>,
    /// The client id of the first request, for the log.
    client_id: Option<String>,
    freed: Option<Pin<Box<OwnedNotified>>>,
    stopping: Pin<Box<OwnedNotified>>,
    idle: Pin<Box<Sleep>>,
    /// Until it ends no request starts, because of a quota.
    throttle: Option<Pin<Box<Sleep>>>,
    active: Instant,
    last_read: Instant,
}

impl<S: Service> Connection<S> {
    pub(super) fn new(
        Admitted { stream, session }: Admitted,
        service: S,
        shared: Rc<Shared>,
        stopping: Pin<Box<OwnedNotified>>,
    ) -> Self {
        let active = Instant::now();
        Self {
            stream,
            session,
            throttle: None,
            service,
            budget: shared.budget.child(shared.limits.in_flight_bytes),
            buffer: BytesMut::new(),
            last_frame: 0,
            longest_frame: 0,
            share: None,
            pace: Pace::new(shared.frame_within),
            slots: VecDeque::new(),
            output: Output::default(),
            sending: VecDeque::new(),
            end: None,
            client_id: None,
            freed: None,
            stopping,
            idle: Box::pin(tokio::time::sleep_until(active + shared.idle())),
            active,
            last_read: active,
            shared,
        }
    }

    /// Serves the connection until it ends. Also returns the client id, if the client has sent one.
    pub(crate) async fn serve(mut self) -> (End, Option<String>) {
        let end = std::future::poll_fn(|cx| self.poll(cx)).await;
        (end, self.client_id.take())
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        let turn = Turn::begin();
        let polled = self.poll_turn(&turn, cx);
        turn.end(self.client_id.as_deref());
        match polled {
            Poll::Ready(Ok(end) | Err(end)) => Poll::Ready(end),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Starts, answers, writes and reads until each of them waits.
    fn poll_turn(&mut self, turn: &Turn, cx: &mut Context<'_>) -> Poll<Result<End, End>> {
        let mut read = 0;
        last_read::expire();
        loop {
            let mut progress = self.start_frames(turn);
            progress |= self.poll_slots(turn, cx);
            progress |= self.collect_answers();
            let written = self.poll_write(cx)?;
            progress |= self.finish_sent();
            if self.is_drained() {
                return Poll::Ready(Ok(self.end.take().unwrap_or(End::Left)));
            }
            let is_over = written == Poll::Ready(Progress::Yield) || read >= TURN_BYTES;
            if is_over || (progress && turn.is_over()) {
                give_way(cx);
                return Poll::Pending;
            }
            match self.poll_read(cx)? {
                Poll::Ready(count) => read += count,
                Poll::Pending if progress => {}
                Poll::Pending => match self.poll_timers(cx) {
                    Poll::Ready(()) => {}
                    Poll::Pending => {
                        self.release_queues();
                        return Poll::Pending;
                    }
                },
            }
        }
    }

    /// Frees the room that a burst of pipelined requests has left.
    fn release_queues(&mut self) {
        let is_large = self.slots.capacity().max(self.sending.capacity()) > IDLE_SLOTS_MAX;
        if is_large && self.slots.is_empty() && self.output.is_empty() {
            self.slots.shrink_to_fit();
            self.sending.shrink_to_fit();
            self.output = Output::default();
        }
    }

    /// Whether all that is to be answered before the end has left.
    fn is_drained(&self) -> bool {
        match &self.end {
            None => false,
            // Nobody is there to read an answer. Reading goes on only once every whole frame has
            // started, so none that came before the end is lost. What has stalled holds a share that
            // others wait for.
            Some(
                End::Left
                | End::LeftInFrame
                | End::Stalled { .. }
                | End::Idle
                | End::Displaced
                | End::Socket(_),
            ) => true,
            Some(End::Stopping | End::Frame(_) | End::Closed(_)) => {
                self.slots.is_empty() && self.output.is_empty() && !self.stream.has_unsent()
            }
        }
    }

    /// Cuts frames off the buffer and starts their requests; whether there was any.
    fn start_frames(&mut self, turn: &Turn) -> bool {
        let mut progress = false;
        while self.heed_session_and_quota() && !(progress && turn.is_over()) {
            match self.next_frame() {
                Ok(Some((frame, share))) => {
                    progress = true;
                    let holding: Holding = Arc::new(share);
                    let mut stopwatch = Stopwatch::start(&frame, self.last_read);
                    let own = self
                        .session
                        .as_ref()
                        .and_then(|session| session.intercept(&frame));
                    let reply =
                        own.unwrap_or_else(|| self.service.start_holding(frame, holding.clone()));
                    turn.note(stopwatch.worked());
                    let state = State::from(reply);
                    let is_last = matches!(state, State::Close(_));
                    self.slots.push_back(Slot {
                        state,
                        holding: Some(holding),
                        wakeup: None,
                        stopwatch,
                    });
                    if is_last {
                        break;
                    }
                }
                Ok(None) => break,
                Err(fault) => {
                    // What came before is still answered.
                    self.end = Some(End::Frame(fault));
                    return true;
                }
            }
        }
        self.release_buffer();
        progress
    }

    fn release_buffer(&mut self) {
        if self.buffer.is_empty() && self.buffer.capacity() > 0 {
            let buffer = std::mem::take(&mut self.buffer);
            self.shared.pool.borrow_mut().put(buffer);
        }
    }

    /// Acts on what the last requests have changed; whether the next one may start.
    fn heed_session_and_quota(&mut self) -> bool {
        match self
            .session
            .as_ref()
            .and_then(|session| session.take_news())
        {
            Some(Ok(principal)) => self.service.authenticated(principal),
            Some(Err(refusal)) => self.end = Some(CloseReason::Refused(refusal).into()),
            None => {}
        }
        if self.throttle.is_none()
            && let Some(wait) = self.service.throttle()
        {
            self.throttle = Some(Box::pin(tokio::time::sleep(wait)));
        }
        self.may_start()
    }

    /// Whether the next request may start: nothing is held, and there is room for its answer, also if
    /// the client reads none: small requests may have long answers.
    fn may_start(&self) -> bool {
        let last = self.slots.back().map(|slot| &slot.state);
        self.end.is_none()
            && self.throttle.is_none()
            && self.slots.len() + self.output.response_count() < self.shared.limits.in_flight_count
            && self.output.size() < ANSWER_BYTES_MAX
            && !matches!(last, Some(State::Held(_) | State::Close(_)))
    }

    fn next_frame(&mut self) -> Result<Option<(BytesMut, Share)>, FrameError> {
        let limit = self.shared.limits.frame_bytes;
        let Some(size) = frame::announced_size(&self.buffer, limit)? else {
            return Ok(None);
        };
        if !self.take_share(size) || self.buffer.len() - SIZE_BYTES < size {
            return Ok(None);
        }
        if self.longest_frame == 0 {
            self.client_id = self
                .buffer
                .get(SIZE_BYTES..SIZE_BYTES + size)
                .and_then(client_id);
        }
        self.last_frame = size;
        self.longest_frame = self.longest_frame.max(size);
        self.pace.rest();
        Ok(frame::cut(&mut self.buffer, limit)?.zip(self.share.take()))
    }

    /// Takes what has come of the frame of the budget, and as much again for what comes next; or arranges to be woken when
    /// some is given back.
    fn take_share(&mut self, size: usize) -> bool {
        let received = self.buffer.len() - SIZE_BYTES;
        let wanted = size.min((2 * received).max(SMALL)).max(1);
        if self
            .share
            .as_ref()
            .is_some_and(|share| share.size() >= wanted)
        {
            return true;
        }
        let small = self.shared.small_budget.as_ref();
        let small = small.filter(|_| size <= SMALL);
        let widest = small.unwrap_or(&self.shared.budget);
        // Bytes come back in anyone's turns, the connection's own as well, and all of them are the node's: listen
        // first, so that none given back in between is missed.
        let freed = widest.freed();
        let is_taken = match &mut self.share {
            Some(share) => share.grow(wanted),
            share => {
                *share = small.unwrap_or(&self.budget).try_take(wanted);
                share.is_some()
            }
        };
        self.freed = (!is_taken).then(|| Box::pin(freed));
        is_taken
    }

    fn poll_slots(&mut self, turn: &Turn, cx: &mut Context<'_>) -> bool {
        let mut progress = false;
        for slot in &mut self.slots {
            let changed = slot.poll(turn, cx);
            progress |= changed;
            // Those behind it are still due.
            if changed && turn.is_over() {
                break;
            }
        }
        progress
    }

    /// Moves the decided requests at the front to the output.
    fn collect_answers(&mut self) -> bool {
        let mut progress = false;
        let is_decided = |slot: &mut Slot| {
            matches!(
                slot.state,
                State::Ready(_) | State::Silent | State::Close(_)
            )
        };
        while let Some(mut slot) = self.slots.pop_front_if(is_decided) {
            progress = true;
            match slot.state {
                State::Ready(response) => {
                    slot.stopwatch.answered(response.segments.len);
                    self.sending.push_back(slot.stopwatch);
                    self.output.push(response, slot.holding);
                }
                State::Close(reason) => {
                    self.slots.clear();
                    self.end = Some(End::Closed(reason));
                }
                _ => self.service.finished(&slot.stopwatch.stop()),
            }
        }
        progress
    }

    /// Reports the requests whose responses have left; whether there was any.
    fn finish_sent(&mut self) -> bool {
        let count = self.sending.len() - self.output.response_count();
        for stopwatch in self.sending.drain(..count) {
            self.service.finished(&stopwatch.stop());
        }
        count > 0
    }

    /// Writes what it can; pending if the socket is full, and then it wakes us.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<Poll<Progress>, End> {
        while !self.output.is_empty() || self.stream.has_unsent() {
            if self.stream.poll_write_ready(cx)?.is_pending() {
                return Ok(Poll::Pending);
            }
            match self.output.write(&mut self.stream)? {
                Progress::Blocked => {}
                // TLS records still wait: the next pass registers for the socket to become writable.
                Progress::Done if self.stream.has_unsent() => self.active = Instant::now(),
                progress => {
                    self.active = Instant::now();
                    return Ok(Poll::Ready(progress));
                }
            }
        }
        Ok(Poll::Ready(Progress::Done))
    }

    /// Reads once if the next frame may start; the bytes that came.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<Poll<usize>, End> {
        if self.end.is_some() || !self.wants_bytes() {
            return Ok(Poll::Pending);
        }
        if self.stream.poll_read_ready(cx)?.is_pending() {
            self.stream.wait_for(self.missing(), cx)?;
            return Ok(Poll::Pending);
        }
        let room = self.make_room();
        let Poll::Ready(count) = self
            .stream
            .poll_read_buf(cx, &mut (&mut self.buffer).limit(room))?
        else {
            self.release_buffer();
            return Ok(Poll::Pending);
        };
        if count > 0 {
            self.active = Instant::now();
            self.last_read = self.active;
        } else if self.buffer.is_empty() {
            self.end = Some(End::Left);
        } else {
            self.end = Some(End::LeftInFrame);
        }
        Ok(Poll::Ready(count))
    }

    /// Bytes that the frame in the buffer still lacks; 0 while its size is not known.
    fn missing(&self) -> usize {
        let size = frame::announced_size(&self.buffer, self.shared.limits.frame_bytes);
        let whole = size.ok().flatten().map_or(0, |size| SIZE_BYTES + size);
        whole.saturating_sub(self.buffer.len())
    }

    /// Whether the next frame is incomplete and may come in.
    fn wants_bytes(&self) -> bool {
        self.may_start() && self.allowance() > 0
    }

    /// How many bytes may come in before more of the budget is taken.
    fn allowance(&self) -> usize {
        match self.buffer.len().checked_sub(SIZE_BYTES) {
            None => SMALL,
            Some(received) => {
                let share = self.share.as_ref().map_or(0, Share::size);
                share.saturating_sub(received)
            }
        }
    }

    /// Sees that the buffer has room, and says how much of it to fill.
    ///
    /// A long frame gets a buffer of its own, and reading stops at its end: then the next frame of
    /// the same length starts at the front of a buffer, and none is moved. A connection's first one moves with its buffer
    /// as it grows.
    fn make_room(&mut self) -> usize {
        let limit = self.shared.limits.frame_bytes;
        let announced = frame::announced_size(&self.buffer, limit).ok().flatten();
        let whole = SIZE_BYTES + announced.unwrap_or_else(|| self.last_frame.min(LARGE));
        let received = self.buffer.len();
        let is_usual = whole <= SIZE_BYTES + self.longest_frame.max(SMALL);
        let wanted = if is_usual {
            whole
        } else {
            whole.min(GROWTH * received)
        };
        let capacity = self.buffer.capacity();
        if received == capacity || (is_usual && whole > capacity) {
            let room = wanted.max(received + 1).max(SMALL);
            let mut next = self.shared.pool.borrow_mut().take(room);
            next.extend_from_slice(&self.buffer);
            let full = std::mem::replace(&mut self.buffer, next);
            self.shared.pool.borrow_mut().put(full);
        }
        let ahead = if whole < SMALL { READ_AHEAD } else { 0 };
        let missing = (whole.saturating_sub(received) + ahead).min(self.allowance());
        missing.min(self.buffer.capacity() - received).max(1)
    }

    /// Polls what ends or unblocks the connection besides its socket; ready if a turn is due.
    fn poll_timers(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(freed) = &mut self.freed
            && freed.as_mut().poll(cx).is_ready()
        {
            self.freed = None;
            return Poll::Ready(());
        }
        if self.end.is_some() {
            return Poll::Pending;
        }
        if self.stopping.as_mut().poll(cx).is_ready() {
            self.end = Some(End::Stopping);
            return Poll::Ready(());
        }
        if self
            .throttle
            .take_if(|throttle| throttle.as_mut().poll(cx).is_ready())
            .is_some()
        {
            return Poll::Ready(());
        }
        let received = self.buffer.len();
        if received == 0 || !self.wants_bytes() {
            self.pace.rest();
        } else {
            let is_awaited = self.shared.budget.is_awaited();
            if self.pace.poll_stalled(received, is_awaited, cx).is_ready() {
                self.end = Some(End::Stalled { received });
                return Poll::Ready(());
            }
        }
        ready!(self.idle.as_mut().poll(cx));
        let idle_at = self.active + self.shared.idle();
        let is_idle = idle_at <= Instant::now() && self.slots.is_empty();
        if is_idle {
            self.end = Some(End::Idle);
        } else {
            let next = idle_at.max(Instant::now() + Duration::from_secs(1));
            self.idle.as_mut().reset(next);
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests;
