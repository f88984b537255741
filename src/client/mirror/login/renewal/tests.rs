//! Which credentials a new connection gets while the token endpoint fails.

use std::future::{pending, ready};

use super::*;

const HOUR: Duration = Duration::from_hours(1);

fn stored() -> Stored {
    serde_json::from_str(r#"{"tls":null,"logins":[]}"#).unwrap()
}

/// A renewal that fetched a token of this lifetime `minutes` ago, and that token.
async fn holding(lifetime: Duration, minutes: u64) -> (Renewal, Arc<Security>) {
    let mut last = None;
    let fetched = ready(Ok((Security::default(), lifetime)));
    let token = renew(&mut last, &stored(), fetched).await.unwrap();
    last.as_mut().unwrap().at -= Duration::from_mins(minutes);
    let renewal = Renewal::new(stored(), Allowlist::default());
    *renewal.last.lock().await = last;
    (renewal, token)
}

async fn while_down(renewal: &Renewal, resolved: &Stored) -> Result<Arc<Security>, String> {
    let mut last = renewal.last.lock().await;
    renew(&mut last, resolved, ready(Err("down".to_owned()))).await
}

/// After half of a token's lifetime, one failed renewal discarded the token, and the mirror opened
/// no connection.
#[tokio::test]
async fn a_token_is_kept_until_it_expires() {
    for (lifetime, minutes, is_kept) in [
        (HOUR, 10, true),
        (HOUR, 31, true),
        (HOUR, 60, false),
        (Duration::ZERO, 60, true),
    ] {
        let (renewal, token) = holding(lifetime, minutes).await;
        for _ in 0..2 {
            let found = while_down(&renewal, &stored()).await;
            let found = found.map(|it| Arc::ptr_eq(&it, &token));
            let expected = is_kept.then_some(true).ok_or_else(|| "down".to_owned());
            assert_eq!(found, expected, "{lifetime:?} after {minutes} minutes");
        }
    }
}

#[tokio::test]
async fn a_kept_token_is_replaced_when_the_endpoint_is_back() {
    let (renewal, token) = holding(HOUR, 31).await;
    while_down(&renewal, &stored()).await.unwrap();
    renewal.last.lock().await.as_mut().unwrap().at -= PAUSE_MAX;
    assert!(!Arc::ptr_eq(&renewal.current().await.unwrap(), &token));
}

#[tokio::test]
async fn a_token_that_the_source_refused_is_not_kept() {
    let (renewal, token) = holding(HOUR, 31).await;
    renewal.note_refusal(&Arc::default()).await;
    assert!(while_down(&renewal, &stored()).await.is_ok());
    renewal.note_refusal(&token).await;
    assert!(while_down(&renewal, &stored()).await.is_err());
}

#[tokio::test]
async fn a_token_of_replaced_credentials_is_not_kept() {
    let (renewal, _) = holding(HOUR, 10).await;
    let replaced = Stored {
        version: Some(2),
        ..stored()
    };
    assert!(while_down(&renewal, &replaced).await.is_err());
}

#[tokio::test]
async fn a_fetch_that_its_caller_abandons_is_not_repeated_at_once() {
    let (renewal, token) = holding(HOUR, 31).await;
    let resolved = stored();
    let mut last = renewal.last.lock().await;
    let hanging = renew(&mut last, &resolved, pending());
    let abandoned = tokio::time::timeout(Duration::ZERO, hanging).await;
    assert!(abandoned.is_err());
    drop(last);
    assert!(Arc::ptr_eq(&renewal.current().await.unwrap(), &token));
}

#[test]
fn no_attempt_is_postponed_beyond_the_end_of_the_token() {
    let term = Term::new(HOUR, Duration::from_secs(5));
    for (age_ms, due_ms) in [
        (1_800_000, Some(1_860_000)),
        (3_575_000, Some(3_585_000)),
        (3_593_500, Some(3_594_500)),
        (3_594_500, Some(3_595_000)),
        (3_595_000, None),
    ] {
        let postponed = term.postponed(Duration::from_millis(age_ms));
        assert_eq!(postponed.map(|it| it.due.as_millis()), due_ms, "{age_ms}");
    }
}
