//! The messages whose wording tells a program something. Nodes and commands of other releases read
//! them too, so these rules must not change.

use std::fmt::Display;

const OVERDUE_DOWNLOAD_PREFIX: &str = "The object store";

/// The problem of a share partition whose records wait for a download.
pub fn overdue_download(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "{OVERDUE_DOWNLOAD_PREFIX} has not delivered offset {offset} of {topic}-{partition}, so the \
         records of that partition wait. `ottla remote status` may say why."
    )
}

/// Whether a share partition's problem is an [`overdue_download`], which may end by itself.
pub fn is_overdue_download(problem: &str) -> bool {
    problem.starts_with(OVERDUE_DOWNLOAD_PREFIX)
}

/// The error message of a failed batch in a Produce response (docs/formats/relay.md).
///
/// A former leader has one error code for the batches that it has appended and for those that it
/// has not. It leaves out the message for the latter, which can safely be sent again.
pub fn batch_error_message(reason: &dyn Display, is_before_append: bool) -> Option<String> {
    (!is_before_append).then(|| reason.to_string())
}

/// Whether a batch that a former leader has refused with this [`batch_error_message`] may be in the
/// log.
pub const fn may_be_appended(error_message: Option<&str>) -> bool {
    error_message.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overdue_download_has_the_wording_of_earlier_releases() {
        let problem = overdue_download("jobs", 2, 70);
        assert_eq!(
            problem,
            "The object store has not delivered offset 70 of jobs-2, so the records of that \
             partition wait. `ottla remote status` may say why."
        );
        assert!(is_overdue_download(&problem));
        assert!(!is_overdue_download("Offset 70 of jobs-2 is lost."));
    }

    #[test]
    fn only_a_batch_that_may_be_appended_gets_a_message() {
        assert_eq!(batch_error_message(&"replaced", true), None);
        assert!(!may_be_appended(None));
        let message = batch_error_message(&"replaced", false);
        assert_eq!(message.as_deref(), Some("replaced"));
        assert!(may_be_appended(message.as_deref()));
    }
}
