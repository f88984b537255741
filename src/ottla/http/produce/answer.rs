//! The status and the body of an answer. Pure.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::Value;

use super::progress::Outcome;
use super::refusal::{Code, Refusal};

/// The codes that Confluent's REST Proxy gives a record.
const NOT_RETRIABLE: u16 = 50002;
const RETRIABLE: u16 = 50003;
/// The reasons in one answer. Beyond this, a record that has failed gets only its code.
const REASONS_BYTES_MAX: usize = 64 << 10;

const CUT: &str = "Only some records are known to be written, and `offsets` shows which. \
    Sending all of them again writes those twice.";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: String,
    pub(super) retry_after: Option<Duration>,
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        Self::failed(&refusal, "")
    }
}

impl Answer {
    /// The answer to a request whose body was the value of its only record.
    pub(super) fn plain(topic: &str, outcome: &Outcome) -> Self {
        match outcome {
            // A topic's name needs no escapes.
            Ok((partition, offset)) => Self::succeeded(&format!(
                r#""topic":"{topic}","partition":{partition},"offset":{offset}"#
            )),
            Err(refusal) => Self::failed(refusal, ""),
        }
    }

    /// The answer of Confluent's REST Proxy. That has the status 200 even if no record was written,
    /// which this one never has. Nor has a batch that a retry could complete, because many senders
    /// read only the status.
    pub(super) fn rest(
        outcomes: &[Outcome],
        key_schema: Option<i32>,
        value_schema: Option<i32>,
    ) -> Self {
        let mut room = REASONS_BYTES_MAX;
        let mut members = r#""offsets":["#.to_owned();
        for (position, outcome) in outcomes.iter().enumerate() {
            if position > 0 {
                members.push(',');
            }
            members += &entry(outcome, &mut room);
        }
        let _ = write!(
            members,
            r#"],"key_schema_id":{},"value_schema_id":{}"#,
            Value::from(key_schema),
            Value::from(value_schema)
        );
        let refusals = || outcomes.iter().filter_map(|it| it.as_ref().err());
        // Any other status would promise that nothing was written.
        let unknown = refusals().find(|it| it.code == Code::Unknown);
        match unknown.or_else(|| refusals().next()) {
            Some(refusal) if outcomes.iter().all(Result::is_err) => {
                Self::failed(refusal, &format!(",{members}"))
            }
            Some(_) if unknown.is_some() || refusals().any(|it| is_temporary(it.code)) => {
                Self::failed(&Code::Unknown.because(CUT), &format!(",{members}"))
            }
            _ => Self::succeeded(&members),
        }
    }

    fn succeeded(members: &str) -> Self {
        Self {
            status: 200,
            body: format!("{{{members}}}\n"),
            retry_after: None,
        }
    }

    fn failed(refusal: &Refusal, more_members: &str) -> Self {
        let code = refusal.code as u16;
        let message = Value::from(refusal.message.as_str());
        Self {
            status: refusal.code.status(),
            body: format!("{{\"error_code\":{code},\"message\":{message}{more_members}}}\n"),
            retry_after: refusal.retry_after,
        }
    }
}

const fn is_temporary(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::OverQuota)
}

/// `room` is the number of bytes that are left for reasons.
fn entry(outcome: &Outcome, room: &mut usize) -> String {
    let refusal = match outcome {
        Ok((partition, offset)) => {
            return format!(
                r#"{{"partition":{partition},"offset":{offset},"error_code":null,"error":null}}"#
            );
        }
        Err(refusal) => refusal,
    };
    let code = match refusal.code {
        code if is_temporary(code) => RETRIABLE,
        Code::Unknown | Code::Denied => refusal.code as u16,
        _ => NOT_RETRIABLE,
    };
    let error = Value::from(if *room > 0 {
        refusal.message.as_str()
    } else {
        "The reason is omitted."
    });
    *room = room.saturating_sub(refusal.message.len());
    format!(r#"{{"partition":null,"offset":null,"error_code":{code},"error":{error}}}"#)
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use ottla_storage::Offset;
    use serde_json::json;

    use super::*;
    use crate::metadata::PartitionIndex;

    /// `None` stands for a record that was written.
    fn outcome(code: Option<Code>) -> Outcome {
        match code {
            None => Ok((PartitionIndex::ZERO, Offset::from_wire(41).unwrap())),
            Some(code) => Err(Rc::new(code.because("a \"reason\""))),
        }
    }

    fn body(answer: &Answer) -> Value {
        serde_json::from_str(&answer.body).unwrap()
    }

    #[test]
    fn a_plain_record_gets_its_place_or_its_refusal() {
        let written = Answer::plain("t", &outcome(None));
        assert_eq!(
            body(&written),
            json!({"topic": "t", "partition": 0, "offset": 41})
        );
        let unknown = Answer::plain("t", &outcome(Some(Code::Unknown)));
        assert_eq!((unknown.status, unknown.retry_after), (504, None));
        assert_eq!(
            body(&unknown),
            json!({"error_code": 50401, "message": "a \"reason\""})
        );
    }

    #[test]
    fn a_batch_gets_the_answer_of_the_rest_proxy() {
        let answer = Answer::rest(&[None, Some(Code::TooLarge)].map(outcome), None, Some(3));
        let offsets = json!([
            {"partition": 0, "offset": 41, "error_code": null, "error": null},
            {"partition": null, "offset": null, "error_code": 50002, "error": "a \"reason\""},
        ]);
        assert_eq!(
            body(&answer),
            json!({"offsets": offsets, "key_schema_id": null, "value_schema_id": 3})
        );
    }

    /// After a leader's death, a batch got the status 200 although records were missing.
    #[test]
    fn a_batch_that_a_retry_could_complete_gets_no_success() {
        for (codes, status) in [
            ([None, Some(Code::Unavailable)], 504),
            ([None, Some(Code::OverQuota)], 504),
            ([None, Some(Code::Unknown)], 504),
            ([None, Some(Code::TooLarge)], 200),
            ([None, None], 200),
            ([Some(Code::Unavailable); 2], 503),
        ] {
            let answer = Answer::rest(&codes.map(outcome), None, None);
            assert_eq!(answer.status, status, "{codes:?}");
            assert!(body(&answer)["offsets"].is_array());
        }
    }

    /// A body of 30 KB could get an answer of many megabytes, which no limit of the listener
    /// counts.
    #[test]
    fn a_long_reason_is_not_repeated_for_every_record() {
        let reason = "x".repeat(1000);
        let outcomes = vec![Err(Rc::new(Code::Invalid.because(&*reason))); 10_000];
        let answer = Answer::rest(&outcomes, None, None);
        assert!(answer.body.len() < 1 << 20, "{}", answer.body.len());
        let offsets = &body(&answer)["offsets"];
        assert_eq!(offsets[0]["error"], reason);
        assert_eq!(offsets[9999]["error_code"], NOT_RETRIABLE);
    }

    #[test]
    fn the_status_invites_a_retry_only_if_no_record_can_be_in_the_log() {
        for (codes, status, invites_retry, of_records) in [
            ([None, None], 200, false, json!([null, null])),
            (
                [Some(Code::Unknown), None],
                504,
                false,
                json!([50401, null]),
            ),
            (
                [Some(Code::Unavailable), Some(Code::Unknown)],
                504,
                false,
                json!([50003, 50401]),
            ),
            (
                [Some(Code::Unavailable), Some(Code::OverQuota)],
                503,
                true,
                json!([50003, 50003]),
            ),
            (
                [Some(Code::Denied), Some(Code::Invalid)],
                403,
                false,
                json!([40301, 50002]),
            ),
        ] {
            let answer = Answer::rest(&codes.map(outcome), None, None);
            assert_eq!(answer.status, status, "{codes:?}");
            assert_eq!(answer.retry_after.is_some(), invites_retry, "{codes:?}");
            let offsets = &body(&answer)["offsets"];
            assert_eq!(
                json!([offsets[0]["error_code"], offsets[1]["error_code"]]),
                of_records
            );
        }
    }
}
