//! No wake-up is lost between the writers of partitions and a reader that looks only at what they
//! have listed.
//!
//! A partition's view is an atomic here. A writer stores it and then notes the change, as
//! `Published::publish` does.

use std::sync::atomic::{AtomicBool, Ordering as PlainOrdering};
use std::task::{Wake, Waker};

use loom::sync::Arc;
use loom::sync::atomic::{AtomicU64, Ordering};
use loom::thread;

use super::news::News;

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: std::sync::Arc<Self>) {
        self.0.store(true, PlainOrdering::Relaxed);
    }
}

/// Two writers publish one change each while the reader takes the news, reads, and waits for the
/// rest. Returns what it has read, and whether it will look again.
fn race(patience: usize) -> (u64, bool) {
    let news = Arc::new(News::new(patience));
    let views = Arc::new([AtomicU64::new(0), AtomicU64::new(0)]);
    let writers = [0, 1].map(|partition: usize| {
        let news = news.clone();
        let views = views.clone();
        thread::spawn(move || {
            views[partition].store(1, Ordering::Release);
            let _ = news.note(partition, 1);
        })
    });
    let woken = std::sync::Arc::new(Woken::default());
    let (seen, is_ready) = match news.take(patience) {
        Ok(changed) => {
            let seen: u64 = changed.iter().map(|at| views[*at].load(Ordering::Acquire)).sum();
            let waker = Waker::from(woken.clone());
            (seen, seen < 2 && news.poll_weight(2 - seen, &waker).is_ready())
        }
        // The reader of an abandoned list looks at everything.
        Err(_) => (0, true),
    };
    for writer in writers {
        writer.join().unwrap();
    }
    (seen, is_ready || woken.0.load(PlainOrdering::Relaxed))
}

#[test]
fn a_reader_sees_every_change_or_is_woken() {
    loom::model(|| {
        let (seen, looks_again) = race(usize::MAX);
        assert_eq!(looks_again, seen < 2);
    });
}

#[test]
fn a_reader_never_sleeps_on_a_list_that_is_abandoned() {
    for patience in [0, 1] {
        loom::model(move || {
            let (seen, looks_again) = race(patience);
            assert!(looks_again || seen == 2);
        });
    }
}
