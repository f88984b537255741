//! Examines the answers that `object_store` would reject as a whole, explain badly or panic on.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use hyper::http::response::Parts;
use object_store::path::Path;
use quick_xml::Reader;
use quick_xml::events::Event;

/// The byte range and the content of each element with one of these names. Returns `None` for
/// malformed XML.
fn elements<'a>(xml: &'a str, names: &[&str]) -> Option<Vec<(Range<usize>, &'a str)>> {
    // The reader's positions do not count a byte-order mark, which Azure sends.
    let unmarked = xml.trim_start_matches('\u{feff}');
    let at = |position: u64| Some(usize::try_from(position).ok()? + xml.len() - unmarked.len());
    let mut reader = Reader::from_str(unmarked);
    let mut found = Vec::new();
    loop {
        let start = at(reader.buffer_position())?;
        match reader.read_event().ok()? {
            Event::Start(tag) if names.contains(&tag.local_name().as_ref()) => {
                let content = reader.read_to_end(tag.name()).ok()?;
                let content = xml.get(at(content.start)?..at(content.end)?)?;
                found.push((start..at(reader.buffer_position())?, content));
            }
            Event::Eof => return Some(found),
            _ => {}
        }
    }
}

/// The text of the first element with one of these names.
fn text<'a>(xml: &'a str, names: &[&str]) -> Option<Cow<'a, str>> {
    quick_xml::escape::unescape(elements(xml, names)?.first()?.1).ok()
}

/// Removes the keys that would make `object_store` reject a listing, such as one with a doubled
/// slash. ottla never writes such a key.
pub(super) fn without_odd_keys(listing: &str) -> Option<String> {
    let entries = elements(
        listing,
        &["Contents", "CommonPrefixes", "Blob", "BlobPrefix"],
    )?;
    let mut kept = String::new();
    let mut from = 0;
    for (place, entry) in entries {
        if Path::parse(text(entry, &["Key", "Prefix", "Name"])?).is_err() {
            kept.push_str(listing.get(from..place.start)?);
            from = place.end;
        }
    }
    Some(kept + listing.get(from..)?)
}

/// Whether the answer to a bulk deletion reports only on objects that the request named.
/// `object_store` panics on any other answer.
pub(super) fn fits_batch(request: &str, answer: &str) -> bool {
    if request.starts_with("<Delete") {
        let keys = |xml, name| -> Option<BTreeSet<_>> {
            elements(xml, &[name])?
                .iter()
                .map(|(_, it)| text(it, &["Key"]))
                .collect()
        };
        // S3 may send an error page with the status 200, which the library retries.
        return !answer.contains("Key")
            || keys(answer, "Error")
                .zip(keys(request, "Object"))
                .is_some_and(|(failed, named)| failed.is_subset(&named));
    }
    answer
        .lines()
        .filter(|line| line.to_ascii_lowercase().starts_with("content-id:"))
        .all(|id| request.lines().any(|it| it.eq_ignore_ascii_case(id)))
}

/// Builds the error message for a redirect that is not followed, with its target if known.
pub(super) fn explain_redirect(head: &Parts, page: &str) -> String {
    let header = |name| head.headers.get(name)?.to_str().ok();
    let status = head.status;
    if let Some(region) = header("x-amz-bucket-region")
        .map(Cow::from)
        .or_else(|| text(page, &["Region"]))
    {
        return format!("{status}: the bucket is in the region {region}");
    }
    let location = header("location").and_then(|it| reqwest::Url::parse(it).ok());
    match location
        .map(|it| it.origin().ascii_serialization().into())
        .or_else(|| text(page, &["Endpoint"]))
    {
        Some(endpoint) => format!("{status}: the store redirects to {endpoint}"),
        None => format!("{status}: the region or the endpoint is probably wrong"),
    }
}
