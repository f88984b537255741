//! Tests of the response to a batch that a producer sends twice.

use super::*;

#[derive(Debug, Default)]
struct RecordedLogAppendTimes(Mutex<Vec<Option<WallMillis>>>);

impl Asker for RecordedLogAppendTimes {
    fn decided(&self, _part: usize, outcome: Result<Done, RequestError>) {
        self.0.lock().push(outcome.unwrap().log_append_time);
    }
}

#[test]
fn a_retried_batch_gets_the_append_time_of_the_original() {
    let world = TestBroker::with_open_log(&[("log.message.timestamp.type", "LogAppendTime")]);
    let bytes = idempotent_batch(0);
    let times = Arc::new(RecordedLogAppendTimes::default());
    for _ in 0..2 {
        let batch = Batch {
            writer: Writer::Client,
            bytes: BytesMut::from(bytes.as_slice()),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
            guard: None,
        };
        world.submit_request(|by| {
            Request::Produce(Produce {
                batch,
                acks: Acks::All,
                deadline: clock::mono().saturating_add(LONG_TIMEOUT),
                by: AskedBy {
                    asker: times.clone(),
                    part: by.part,
                },
            })
        });
        world.run_io();
        world.clock.wall.fetch_add(1000, Ordering::Relaxed);
    }
    let answers = times.0.lock();
    assert!(answers[0].is_some());
    assert_eq!(answers[1], answers[0]);
}
