//! Invariant X7: refuses clients' changes to a standby (a mirrored copy of another cluster), or to
//! a cluster that was made read-only (decision 0052). The table in `apis` names the affected APIs.
//!
//! A switch that has made the cluster read-only can still be undone. Applications are then only
//! *paused*: an open transaction may finish, and everything else gets errors that the libraries
//! retry. The errors of a standby are final.
//!
//! This module does not check topic settings or schemas. The controller checks topic settings,
//! because some of them can be changed on a standby. The schema registry refuses schema changes
//! with its own error message.

use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::ReadOnly;

use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;

use crate::request::apis::{self, WhenReadOnly};
use crate::request::context::Context;

/// If the request must be refused because the cluster is read-only, returns why the cluster is
/// read-only. Call this function after authorization, so that an unauthorized client learns nothing
/// about the cluster's state.
pub(crate) fn refusal_reason(cx: &Context) -> Option<ReadOnly> {
    refusal_reason_in_image(cx, &cx.broker.metadata.load())
}

/// If the request must be refused because the cluster is read-only, returns why the cluster is
/// read-only. Unlike `refusal_reason`, this uses the given `image` instead of loading the current
/// metadata.
pub(crate) fn refusal_reason_in_image(cx: &Context, image: &MetadataImage) -> Option<ReadOnly> {
    let reason = image.read_only()?;
    let copies_users = image.mirrors().site().user_export.is_some();
    // The records that a node writes, such as the deliveries of schedule topics, would be lost in a
    // switch like those of clients.
    let is_exempt = cx.is_internal_request() && cx.api != ApiKey::Produce;
    (!is_exempt && refuses_api(&reason, cx.api, copies_users)).then_some(reason)
}

/// Whether a client that the read-only cluster refuses should be able to go on later. The `ottla`
/// command gets the reason at once.
pub(crate) fn only_pauses(cx: &Context) -> bool {
    !cx.is_from_own_client() && cx.broker.metadata.load().mirrors().standby().is_none()
}

/// The error with which a request is refused on its arrival. A paused client's writes pass, and are
/// checked by [`write_error`].
pub(crate) fn arrival_error(cx: &Context, image: &MetadataImage) -> Option<ErrorCode> {
    refusal_reason_in_image(cx, image)?;
    match (cx.api, only_pauses(cx)) {
        (ApiKey::Produce | ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit, true) => None,
        (ApiKey::OffsetCommit, true) => Some(ErrorCode::CoordinatorLoadInProgress),
        (ApiKey::ShareFetch | ApiKey::ShareAcknowledge, true) => {
            Some(ErrorCode::ShareSessionNotFound)
        }
        // The Java producer would treat `POLICY_VIOLATION` as fatal, and could then not abort its
        // transaction.
        (ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit, false) => {
            Some(ErrorCode::GroupAuthorizationFailed)
        }
        _ => Some(ErrorCode::PolicyViolation),
    }
}

/// The error for records or offsets that are about to be written, if they must be refused. A
/// transaction that is not open yet does not get here, because its coordinator makes it wait.
pub(crate) fn write_error(
    cx: &Context,
    image: &MetadataImage,
    is_in_transaction: bool,
) -> Option<ErrorCode> {
    refusal_reason_in_image(cx, image)?;
    if !only_pauses(cx) {
        return arrival_error(cx, image);
    }
    if is_in_transaction && image.supports(Feature::FinishingTransactions) {
        return None;
    }
    Some(match cx.api {
        ApiKey::TxnOffsetCommit => ErrorCode::CoordinatorLoadInProgress,
        _ => ErrorCode::NotEnoughReplicas,
    })
}

/// Whether a read-only cluster refuses requests of `api`. `copies_users` matters only for a standby
/// cluster, and says whether the standby copies user credentials from its source cluster.
///
/// `EndTxn` is allowed, so that open transactions can end. Requests to join a group pass this
/// check, because the group coordinators refuse them.
const fn refuses_api(reason: &ReadOnly, api: ApiKey, copies_users: bool) -> bool {
    let is_standby = matches!(reason, ReadOnly::Standby(_));
    match apis::rules(api).when_read_only {
        WhenReadOnly::Allowed => false,
        WhenReadOnly::Refused => true,
        WhenReadOnly::RefusedExceptOnStandby => !is_standby,
        WhenReadOnly::RefusedUnlessUsersAreLocal => !is_standby || copies_users,
    }
}

/// Whether a client's change to a group's settings must be refused because the cluster is
/// read-only.
///
/// The general check, [`refusal_reason`], does not refuse config requests, because a read-only
/// cluster still allows changes to other settings, such as a broker's.
pub(crate) fn refuses_group_config_changes(cx: &Context) -> bool {
    !cx.is_internal_request() && cx.broker.metadata.load().read_only().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invariant X7: a read-only cluster refuses clients' changes. A standby (a mirrored copy of
    /// another cluster) makes exceptions: topics can be deleted, and users can be changed unless
    /// the mirror copies users.
    #[test]
    fn a_standby_refuses_fewer_apis_than_other_read_only_clusters() {
        let standby = ReadOnly::Standby("m".to_owned());
        for (reason, api, copies_users, is_refused) in [
            (&standby, ApiKey::Produce, false, true),
            (&standby, ApiKey::CreateAcls, false, true),
            (&standby, ApiKey::DeleteTopics, false, false),
            (&standby, ApiKey::AlterUserScramCredentials, false, false),
            (&standby, ApiKey::AlterUserScramCredentials, true, true),
            (&standby, ApiKey::UpdateFeatures, true, false),
            (&ReadOnly::Ordered, ApiKey::OffsetCommit, false, true),
            (&ReadOnly::Ordered, ApiKey::DeleteTopics, false, true),
            (
                &ReadOnly::Ordered,
                ApiKey::AlterUserScramCredentials,
                false,
                true,
            ),
            (&ReadOnly::Ordered, ApiKey::EndTxn, false, false),
            (&ReadOnly::Ordered, ApiKey::UpdateMirror, false, false),
        ] {
            let actual = refuses_api(reason, api, copies_users);
            assert_eq!(actual, is_refused, "{reason:?} {api}");
        }
    }
}
