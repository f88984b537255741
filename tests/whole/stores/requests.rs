//! Slow links, throttling, locks and redirects.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{FutureExt as _, TryStreamExt as _};
use ottla_remote::{Error, Store as _, Window};

use super::bucket::{Bucket, pause, refusal};

const PATIENT_MS: u64 = 30_000;

/// The deadline covered the whole request, so no chunk ever passed a slow link.
#[tokio::test]
async fn a_transfer_may_be_slow_but_not_silent() {
    let bucket = Bucket::with(|it| {
        pause(if it.head.contains("silent") { 5000 } else { 0 });
        None
    });
    let cloud = bucket.open("s3", 1000);
    bucket.piece_ms.store(35, Relaxed);
    cloud.put("a", vec![7; 8 << 20].into()).await.unwrap();
    cloud.get("a", &mut |_| true).await.unwrap();
    let unanswered = cloud.put("silent", "x".into()).await;
    bucket.piece_ms.store(5000, Relaxed);
    for result in [unanswered, cloud.get("a", &mut |_| true).await] {
        assert!(
            result
                .unwrap_err()
                .to_string()
                .contains("no answer in time")
        );
    }
}

/// A proxy takes the whole upload at once, and then passes it on over the slow link.
#[tokio::test]
async fn an_upload_that_has_timed_out_gets_more_time() {
    let bucket = Bucket::with(|_| {
        pause(1500);
        None
    });
    let cloud = bucket.open("s3", 400);
    for name in ["a", "b", "c", "d"] {
        if cloud.put(name, vec![7; 1 << 20].into()).await.is_ok() {
            return;
        }
    }
    panic!("every attempt has timed out");
}

#[test]
fn the_window_follows_the_link_and_a_lowered_limit_holds_back_those_that_wait() {
    let window = Window::default();
    let second = Duration::from_secs(1);
    let fill = || std::iter::from_fn(|| window.acquire().now_or_never()).collect::<Vec<_>>();
    fill()[0].took(Duration::ZERO, second);
    assert_eq!(fill().len(), 5);
    fill()[0].took(second, second);
    let mut running = fill();
    assert_eq!(running.len(), 2);
    let mut waiting = pin!(window.acquire());
    assert!(waiting.as_mut().now_or_never().is_none());
    window.set_limit(1);
    running.pop();
    assert!(waiting.as_mut().now_or_never().is_none());
    running.pop();
    assert!(waiting.now_or_never().is_some());
}

/// Five throttled requests in a row failed an operation.
#[tokio::test]
async fn throttling_is_waited_out() {
    let [one, two, three] = [(); 3].map(|()| {
        let count = AtomicUsize::new(0);
        Bucket::with(move |_| {
            (count.fetch_add(1, Relaxed) < 5).then(|| refusal("503 Slow Down", "SlowDown", ""))
        })
        .open("s3", PATIENT_MS)
    });
    tokio::try_join!(
        one.probe(),
        two.directories(),
        three.list("a").try_collect::<Vec<_>>()
    )
    .unwrap();
}

#[tokio::test]
async fn a_bucket_that_demands_checksums_and_keeps_new_objects_passes_the_probe() {
    let bucket = Bucket::with(|it| {
        if it.head.starts_with("PUT") && !it.head.contains("x-amz-checksum-") {
            return Some(refusal(
                "400 Bad Request",
                "InvalidRequest",
                "Content-MD5 is required",
            ));
        }
        it.head
            .starts_with("POST")
            .then(|| refusal("403 Forbidden", "AccessDenied", ""))
    });
    bucket.open("s3", PATIENT_MS).probe().await.unwrap();
}

/// The names that the store refuses to delete, or `None` for an outage.
async fn refused(bucket: &Bucket, scheme: &str, names: &str) -> Option<String> {
    match bucket
        .open(scheme, PATIENT_MS)
        .delete(names.split(' ').map(str::to_owned).collect())
        .await
    {
        Err(Error::Refused { names, .. }) => Some(names.join(" ")),
        Err(Error::Store(_)) => None,
        other => panic!("{other:?}"),
    }
}

/// The first refusal ended a deletion, and did not name its object.
#[tokio::test]
async fn a_deletion_names_exactly_the_objects_that_the_store_keeps() {
    let bucket = Bucket::with(|_| None);
    bucket
        .objects
        .lock()
        .unwrap()
        .insert("p/last".to_owned(), Vec::new());
    let names = format!(
        "a fails-AccessDenied {}fails-NoSuchKey d/fails-Locked last",
        "b ".repeat(1000)
    );
    assert_eq!(
        refused(&bucket, "s3", &names).await.unwrap(),
        "fails-AccessDenied d/fails-Locked"
    );
    assert!(bucket.objects.lock().unwrap().is_empty());
    assert_eq!(
        refused(&bucket, "s3", "a fails-ServiceUnavailable").await,
        None
    );

    for (scheme, code, expected) in [
        ("s3", "AccessDenied", Some("a b")),
        ("s3", "ExpiredToken", None),
        ("az", "AuthorizationPermissionMismatch", Some("a b")),
        ("az", "AuthenticationFailed", None),
    ] {
        let bucket = Bucket::with(move |_| Some(refusal("403 Forbidden", code, "")));
        assert_eq!(
            refused(&bucket, scheme, "a b").await.as_deref(),
            expected,
            "{code}"
        );
    }
    let azure = Bucket::with(|_| {
        Some((
        "202 Accepted\r\ncontent-type: multipart/mixed; boundary=x".to_owned(),
        "--x\r\nContent-ID: 1\r\n\r\nHTTP/1.1 409 The blob is immutable\r\nServer: a\r\n\r\n\r\n--x--\r\n".into(),
    ))
    });
    assert_eq!(refused(&azure, "az", "a b c").await.unwrap(), "b");
    let confused = Bucket::with(|_| {
        Some((
        "200 OK".to_owned(),
        "<DeleteResult><Error><Key>other</Key><Code>A</Code><Message>B</Message></Error></DeleteResult>".into(),
    ))
    });
    assert_eq!(refused(&confused, "s3", "a").await, None);
}

/// The library would send a batch to Google's JSON API, although all other requests go to its XML API.
#[tokio::test]
async fn objects_at_google_are_deleted_one_by_one() {
    let bucket = Bucket::with(|request| {
        let is_held = request.head.starts_with("DELETE /b/p%2Fheld");
        Some(if is_held {
            refusal("403 Forbidden", "RetentionPolicyNotMet", "")
        } else {
            ("204 No Content".to_owned(), Vec::new())
        })
    });
    assert_eq!(refused(&bucket, "gs", "a held b").await.unwrap(), "held");
    assert!(!bucket.has_seen("POST"));
}

#[tokio::test]
async fn a_foreign_key_does_not_spoil_a_listing() {
    let bucket = Bucket::with(|_| None);
    let keys = ["p//a", "p/d/../b", "p/d//c", "p/d/own"];
    bucket
        .objects
        .lock()
        .unwrap()
        .extend(keys.map(|it| (it.to_owned(), Vec::new())));
    let cloud = bucket.open("s3", PATIENT_MS);
    assert_eq!(cloud.directories().await.unwrap(), ["d"]);
    let names = cloud.list("d").map_ok(|it| it.name).try_collect::<Vec<_>>();
    assert_eq!(names.await.unwrap(), ["d/own"]);
}

#[tokio::test]
async fn a_redirect_is_followed_without_the_credentials_or_explained() {
    let other = Bucket::with(|_| None);
    let status = format!(
        "307 Temporary Redirect\r\nlocation: http://{}/b/p/a",
        other.address
    );
    let bucket = Bucket::with(move |_| Some((status.clone(), Vec::new())));
    bucket
        .open("s3", PATIENT_MS)
        .put("a", "x".into())
        .await
        .unwrap();
    assert_eq!(other.objects.lock().unwrap()["p/a"], b"x");
    assert!(other.has_seen("user-agent: ottla/") && !other.has_seen("authorization"));

    let moved = Bucket::with(|_| {
        Some(refusal(
            "301 Moved\r\nx-amz-bucket-region: eu-north-1",
            "",
            "",
        ))
    });
    let error = moved
        .open("s3", PATIENT_MS)
        .directories()
        .await
        .unwrap_err();
    assert!(error.to_string().contains("eu-north-1"), "{error}");
}

/// With `s3:ListBucket` only for its prefix, a cluster took a missing object for a failure of the
/// store.
#[tokio::test]
async fn a_denied_object_is_missing_only_if_a_listing_confirms_it() {
    let bucket = Bucket::with(|it| {
        let denial = |code| Some(refusal("403 Forbidden", code, ""));
        let is_read = it.head.starts_with("GET /b/p/");
        if is_read && it.head.contains("expired") {
            return denial("ExpiredToken");
        }
        if is_read || it.head.contains("unlistable") {
            return denial("AccessDenied");
        }
        let page =
            "<ListBucketResult><NextContinuationToken>1</NextContinuationToken></ListBucketResult>";
        it.head
            .contains("truncated")
            .then(|| ("200 OK".to_owned(), page.into()))
    });
    let cloud = bucket.open("s3", PATIENT_MS);
    cloud.put("stored", "x".into()).await.unwrap();
    for (name, is_missing) in [
        ("absent", true),
        ("store", true),
        ("stored", false),
        ("expired", false),
        ("unlistable", false),
        ("truncated", false),
    ] {
        let error = cloud.get(name, &mut |_| true).await.unwrap_err();
        assert_eq!(error.is_loss(), is_missing, "{name}: {error}");
    }
}
