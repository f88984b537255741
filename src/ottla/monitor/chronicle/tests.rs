//! What a chronicle keeps, and what it shows to whom.

use super::events::EVENTS_MAX;
use super::shelf::SUBJECTS_MAX;
use super::*;
use crate::telemetry::problems::Code;

const NOW: u32 = 100_000;

fn query(scope: Scope) -> Query {
    Query {
        scope,
        span: Span::Hour,
        until_ms: Span::Hour.end_ms(NOW),
    }
}

fn latest(entries: &[Entry], wanted: Figure) -> Option<f32> {
    entries.iter().find_map(|entry| match entry {
        Entry::Series(figure, series) if *figure == wanted => *series.last()?,
        _ => None,
    })
}

fn problem(topic: usize) -> Problem {
    let mut problem = Problem::new(Code::ReplicaDamaged, "damaged").affecting("topic", [topic]);
    problem.node = Some(1);
    problem.since_ms = 15;
    problem
}

/// A1.
#[test]
fn lag_covers_only_the_groups_and_topics_that_the_caller_sees() {
    let mut sample = Sample::default();
    for (group, topic, lag) in [
        ("a/b", "open", 1.0),
        ("a/b", "secret", 10.0),
        ("other", "open", 5.0),
    ] {
        sample
            .readers
            .push(Reader::new(group, topic, vec![(Figure::Lag, lag)], true));
    }
    let mut chronicle = Chronicle::default();
    chronicle.record(0, NOW, &sample);
    for (scope, hidden, expected) in [
        (Scope::Cluster, "", Some(11.0)),
        (Scope::Cluster, "secret", Some(5.0)),
        (Scope::Topic("open".into()), "", Some(5.0)),
        (Scope::Topic("open".into()), "other", Some(1.0)),
        (Scope::Group("a/b".into()), "", Some(11.0)),
        (Scope::Group("a/b".into()), "secret", Some(1.0)),
        (Scope::Group("other".into()), "open", None),
    ] {
        let query = query(scope);
        let entries = chronicle.read(&query, &|group, topic| group != hidden && topic != hidden);
        assert_eq!(
            latest(&entries, Figure::Lag),
            expected,
            "{query:?} {hidden}"
        );
    }
}

#[test]
fn a_busy_topic_displaces_a_quiet_one_and_a_topic_without_room_is_not_shown_as_empty() {
    let mut sample = Sample {
        broker: vec![(Figure::Bytes, 1.0)],
        ..Sample::default()
    };
    for index in 0..SUBJECTS_MAX {
        sample
            .topics
            .insert(index.to_string().into(), vec![(Figure::Bytes, 1.0)]);
    }
    let read = |chronicle: &Chronicle, name: &str| {
        chronicle.read(&query(Scope::Topic(name.into())), &|_, _| true)
    };
    let mut chronicle = Chronicle::default();
    chronicle.record(0, NOW, &sample);
    assert_eq!(latest(&read(&chronicle, "quiet"), Figure::Bytes), Some(0.0));

    sample
        .topics
        .insert("quiet".into(), vec![(Figure::Bytes, 1.0)]);
    sample
        .topics
        .insert("busy".into(), vec![(Figure::BytesIn, 2.0)]);
    chronicle.record(0, NOW, &sample);
    assert_eq!(chronicle.topics.subjects.len(), SUBJECTS_MAX);
    assert_eq!(
        latest(&read(&chronicle, "busy"), Figure::BytesIn),
        Some(2.0)
    );
    assert_eq!(latest(&read(&chronicle, "quiet"), Figure::Bytes), None);
    assert!(read(&chronicle, "quiet").contains(&Entry::Crowded));

    chronicle.record(0, 2 * NOW, &Sample::default());
    assert!(chronicle.topics.subjects.is_empty());
}

#[test]
fn a_stalled_group_displaces_an_abandoned_one() {
    let behind =
        |group: &str, has_members| Reader::new(group, "t", vec![(Figure::Lag, 1.0)], has_members);
    let mut sample = Sample::default();
    for index in 0..SUBJECTS_MAX {
        sample.readers.push(behind(&index.to_string(), false));
    }
    sample.readers.push(behind("stalled", true));
    let mut chronicle = Chronicle::default();
    chronicle.record(0, NOW, &sample);
    assert!(
        chronicle
            .all_readers()
            .any(|(group, ..)| group == "stalled")
    );
}

#[test]
fn a_lasting_problem_is_one_event_and_a_flood_of_problems_hides_no_start() {
    let mut chronicle = Chronicle::default();
    chronicle.start(1, 10);
    for now_ms in [20, 30] {
        chronicle.record(now_ms, NOW, &Sample::default());
        chronicle.note_problems(1, now_ms, vec![problem(0)]);
    }
    chronicle.start(1, 40);
    chronicle.stop();
    chronicle.start(1, 50);
    let events: Vec<_> = chronicle
        .events
        .iter()
        .map(|it| (it.kind, it.since_ms, it.until_ms))
        .collect();
    let expected = [
        (EventKind::Start, 10, Some(10)),
        (EventKind::Crash, 30, Some(40)),
        (EventKind::Restart, 40, Some(50)),
        (EventKind::Problem, 15, Some(30)),
    ];
    assert_eq!(events, expected);
    for now_ms in [60, 70] {
        chronicle.note_problems(1, now_ms, (0..1000).map(problem).collect());
    }
    assert_eq!(chronicle.events.iter().count(), 3 + EVENTS_MAX);
}

#[test]
fn the_largest_lag_is_unknown_where_a_crash_has_lost_the_samples() {
    for (samples_ago, is_clean, expected) in [
        (0, false, None),
        (3, false, Some(1.0)),
        (3, true, None),
        (40, false, None),
    ] {
        let mut chronicle = Chronicle::default();
        let stored = NOW - samples_ago;
        chronicle.record(Span::Hour.end_ms(stored), stored, &Sample::default());
        if is_clean {
            chronicle.stop();
        }
        chronicle.start(1, Span::Hour.end_ms(NOW) + 1);
        let entries = chronicle.read(&query(Scope::Cluster), &|_, _| true);
        assert_eq!(
            latest(&entries, Figure::UnknownLag),
            expected,
            "{samples_ago} {is_clean}"
        );
    }
}
