//! X7: clients cannot change a standby, or a cluster that was made read-only (decision 0052).
//!
//! The controller checks the settings of topics itself, because some of them stay local. The registry has its own message.

use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::ReadOnly;

use ottla_wire::api::ApiKey;

use crate::context::Context;

/// Why the request may not change anything. Call it after the request was authorized, so that a stranger learns nothing.
pub(crate) fn refusal(cx: &Context) -> Option<ReadOnly> {
    refusal_in(cx, &cx.broker.metadata.load())
}

/// The same for a handler that already holds the image.
pub(crate) fn refusal_in(cx: &Context, image: &MetadataImage) -> Option<ReadOnly> {
    let reason = image.read_only()?;
    let copies_users = image.mirrors().site().user_export.is_some();
    (!cx.is_own_work() && refuses(&reason, cx.api, copies_users)).then_some(reason)
}

/// Transactions can still end. The coordinators themselves refuse joins and remove the members of groups.
const fn refuses(reason: &ReadOnly, api: ApiKey, copies_users: bool) -> bool {
    let is_standby = matches!(reason, ReadOnly::Standby(_));
    match api {
        // This is how an operator has a standby copy a topic again.
        ApiKey::DeleteTopics => !is_standby,
        ApiKey::AlterUserScramCredentials => !is_standby || copies_users,
        ApiKey::Produce
        | ApiKey::DeleteRecords
        | ApiKey::CreateTopics
        | ApiKey::CreatePartitions
        | ApiKey::CreateAcls
        | ApiKey::DeleteAcls
        | ApiKey::AlterClientQuotas
        | ApiKey::OffsetCommit
        | ApiKey::TxnOffsetCommit
        | ApiKey::AddOffsetsToTxn
        | ApiKey::OffsetDelete
        | ApiKey::DeleteGroups
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets => true,
        _ => false,
    }
}

/// Like [`refusal`], for a change of a group's settings. The same requests also change settings that stay local.
pub(crate) fn refuses_group_settings(cx: &Context) -> bool {
    !cx.is_own_work() && cx.broker.metadata.load().read_only().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// X7
    #[test]
    fn only_a_standby_allows_deleting_topics_and_changing_users_that_it_does_not_copy() {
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
            let actual = refuses(reason, api, copies_users);
            assert_eq!(actual, is_refused, "{reason:?} {api}");
        }
    }
}
