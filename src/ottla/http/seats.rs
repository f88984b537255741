//! The open connections of one listener. It tracks the stage of each, and carries out what
//! [`admission`] decides.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::memory::usable_bytes;
use ottla_storage::time::MonoMillis;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::admission::{self, Connection, Flood, Full, Place, Stage};
use crate::clock;
use crate::monitor::HttpCounts;

/// How often a full listener checks whether a connection has been silent for long enough, or a
/// request can have a place.
const CHECK_EVERY: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Seats {
    count_max: usize,
    body_bytes_max: usize,
    /// Since when new connections have had to wait.
    backlog_since: Cell<Option<MonoMillis>>,
    /// In the order of their arrival.
    open: RefCell<Vec<Rc<Entry>>>,
    flood: Cell<Flood>,
    is_stopping: Cell<bool>,
    /// A connection has ended, or has nothing left to do.
    vacated: Notify,
    counts: Arc<HttpCounts>,
}

#[derive(Debug)]
struct Entry {
    connection: Cell<Connection>,
    displaced: Notify,
}

/// Counts one connection until this is dropped.
#[derive(Debug)]
pub(super) struct Seat {
    seats: Rc<Seats>,
    entry: Rc<Entry>,
    /// The stage that begins once the answer is written.
    after_answer: Cell<Option<Stage>>,
}

impl Seats {
    pub(super) fn new(count_max: usize, counts: Arc<HttpCounts>) -> Rc<Self> {
        Rc::new(Self {
            count_max,
            body_bytes_max: admission::body_bytes_max(usable_bytes()),
            backlog_since: Cell::default(),
            open: RefCell::default(),
            flood: Cell::default(),
            is_stopping: Cell::default(),
            vacated: Notify::new(),
            counts,
        })
    }

    /// Waits until there is room for a new connection. Later ones wait in the kernel's backlog,
    /// where they take no descriptor.
    pub(super) async fn take(self: &Rc<Self>, address: IpAddr) -> Seat {
        while self.open.borrow().len() >= self.count_max {
            let now = clock::mono();
            self.backlog_since
                .set(self.backlog_since.get().or(Some(now)));
            let is_flooded = self.flood.get().is_on(self.count_max, now);
            if let Some(index) = admission::to_displace(&self.connections(None), is_flooded, now) {
                self.open.borrow()[index].displaced.notify_one();
            }
            let _ = tokio::time::timeout(CHECK_EVERY, self.vacated.notified()).await;
        }
        let entry = Rc::new(Entry {
            connection: Cell::new(Connection {
                address,
                stage: Stage::Arriving,
                since: clock::mono(),
            }),
            displaced: Notify::new(),
        });
        self.open.borrow_mut().push(entry.clone());
        Seat {
            seats: self.clone(),
            entry,
            after_answer: Cell::new(None),
        }
    }

    /// Admits no more requests that write, and waits until those with a place are answered.
    pub(super) async fn drain(&self) {
        self.is_stopping.set(true);
        let is_awaited = |it: &Connection| {
            it.stage
                .place()
                .is_some_and(|place| place.lane.is_drained())
        };
        while self.connections(None).iter().any(is_awaited) {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    pub(super) fn note_empty_backlog(&self) {
        self.backlog_since.set(None);
    }

    fn connections(&self, except: Option<&Rc<Entry>>) -> Vec<Connection> {
        let open = self.open.borrow();
        let wanted = open
            .iter()
            .filter(|entry| !except.is_some_and(|it| Rc::ptr_eq(it, entry)));
        wanted.map(|entry| entry.connection.get()).collect()
    }
}

impl Seat {
    pub(super) fn stage(&self) -> Stage {
        self.entry.connection.get().stage
    }

    /// Enters `stage`, whose time starts now.
    pub(super) fn begin(&self, stage: Stage) {
        self.after_answer.set(None);
        self.entry.connection.set(Connection {
            stage,
            since: clock::mono(),
            ..self.entry.connection.get()
        });
        if stage == Stage::Closing {
            self.seats.vacated.notify_one();
        }
    }

    /// Takes a place in the queue, or replaces the one that the request has. Waits a while if there
    /// is none.
    pub(super) async fn hold(&self, place: Place) -> Result<(), Full> {
        let seats = &self.seats;
        let address = self.entry.connection.get().address;
        let began = clock::mono();
        let admit = || {
            if seats.is_stopping.get() && place.lane.is_drained() && self.stage().place().is_none()
            {
                return Err(Full::Stopping);
            }
            let others = seats.connections(Some(&self.entry));
            let held = self.stage().place();
            if held.is_some_and(|it| admission::may_overdraw(&others, it)) {
                return Ok(());
            }
            admission::admit(
                &others,
                seats.count_max,
                seats.body_bytes_max,
                address,
                place,
            )
        };
        while let Err(full) = admit() {
            let now = clock::mono();
            let backlog_age = seats
                .backlog_since
                .get()
                .map_or(Duration::ZERO, |it| now.since(it));
            if full == Full::Stopping
                || !admission::keeps_waiting(place.lane, now.since(began), backlog_age)
            {
                seats.counts.refused.add(1);
                return Err(full);
            }
            if !self.stage().has_request() {
                self.begin(Stage::Waiting);
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
        self.begin(Stage::Working(place));
        Ok(())
    }

    /// Whether the listener has room to keep this connection open after its answer.
    pub(super) fn may_stay(&self) -> bool {
        let all = self.seats.connections(None);
        !self.seats.is_stopping.get()
            && admission::keeps_alive(&all, self.seats.count_max, clock::mono())
    }

    /// An answer is ready. The connection enters the stage `next` when it is written.
    pub(super) fn answer(&self, next: Stage) {
        self.begin(self.stage().place().map_or(Stage::Lagging, Stage::Sending));
        self.after_answer.set(Some(next));
    }

    /// The kernel has everything that was written to the connection.
    pub(super) fn flushed(&self) {
        if let Some(next) = self.after_answer.get() {
            self.begin(next);
        }
    }

    /// Returns the reason when the connection has to be closed. Poll it after the future that
    /// changes the stage, in the same task.
    pub(super) async fn lost(&self) -> &'static str {
        tokio::select! {
            biased;
            () = self.timed_out() => "it timed out",
            () = self.displaced() => "a new connection needed its room",
        }
    }

    /// Moves its timer when it is polled, so neither an idle connection nor a change of stage wakes
    /// the thread.
    async fn timed_out(&self) {
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        let mut deadline = None;
        let waiting = poll_fn(|cx| {
            let Connection { stage, since, .. } = self.entry.connection.get();
            let end = since.saturating_add(stage.limit());
            if deadline.replace(end) != Some(end) {
                let left = end.since(clock::mono());
                timer.as_mut().reset(Instant::now() + left);
            }
            timer.as_mut().poll(cx)
        });
        waiting.await;
    }

    async fn displaced(&self) {
        loop {
            self.entry.displaced.notified().await;
            // A request may have arrived since the connection was chosen.
            if !self.stage().has_request() {
                return self.count_displacement();
            }
        }
    }

    fn count_displacement(&self) {
        let Connection { address, stage, .. } = self.entry.connection.get();
        if stage == Stage::Closing {
            return;
        }
        let seats = &self.seats;
        let flood = seats.flood.get().after_displacing(stage, clock::mono());
        seats.flood.set(flood);
        seats.counts.displaced.add(1);
        if stage != Stage::Idle {
            tracing::warn!(
                peer = %address,
                "closed an HTTP connection whose client was silent, because the listener has reached its limit of {} connections",
                seats.count_max
            );
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let seats = &self.seats;
        let mut open = seats.open.borrow_mut();
        open.retain(|entry| !Rc::ptr_eq(entry, &self.entry));
        let flood = seats.flood.get().after_closing(open.len(), seats.count_max);
        seats.flood.set(flood);
        seats.vacated.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    async fn idle() -> Seat {
        let seats = Seats::new(1, Arc::default());
        let seat = seats.take([10, 0, 0, 1].into()).await;
        seat.begin(Stage::Idle);
        seat
    }

    /// Chunked bodies that had filled the budget waited for each other until they were refused.
    #[tokio::test]
    async fn exactly_one_body_grows_beyond_the_budget() {
        let seats = Seats::new(16, Arc::default());
        let first = seats.take([10, 0, 0, 1].into()).await;
        let second = seats.take([10, 0, 0, 2].into()).await;
        let gets = |seat: &Seat, body_bytes| {
            let lane = admission::Lane::Produce;
            seat.hold(Place { lane, body_bytes }).now_or_never() == Some(Ok(()))
        };
        let all = seats.body_bytes_max;
        assert!(gets(&first, all / 2) && gets(&second, all / 2));
        assert!(gets(&first, all));
        assert!(!gets(&second, all));
    }

    /// Each idle connection woke the listener's thread every five seconds.
    #[tokio::test]
    async fn an_idle_connection_wakes_nobody() {
        let seat = idle().await;
        let mut lost = pin!(seat.lost());
        let mut polls = 0;
        let counting = poll_fn(|cx| {
            polls += 1;
            lost.as_mut().poll(cx)
        });
        let pause = Stage::Arriving.limit() + Duration::from_millis(200);
        assert!(tokio::time::timeout(pause, counting).await.is_err());
        assert_eq!(polls, 2, "one at the start, and one when the pause ends");
    }

    #[tokio::test]
    async fn an_unfinished_head_does_not_get_the_time_of_an_idle_connection() {
        let seat = idle().await;
        let serving = async {
            tokio::task::yield_now().await;
            seat.begin(Stage::Arriving);
            tokio::time::sleep(Stage::Idle.limit() / 2).await;
        };
        tokio::select! {
            biased;
            () = serving => panic!("the connection is still open"),
            reason = seat.lost() => assert_eq!(reason, "it timed out"),
        }
    }
}
