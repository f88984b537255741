//! `DescribeMirrors`: reports the status of cluster mirrors, for the whole cluster or for this
//! broker alone. A mirror that copies from this cluster also uses this API, to learn what there is
//! to copy, to export the users' credentials, and to wait for open transactions.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_coordinator::transaction::request::ListFilter;
use ottla_coordinator::transaction::state::State;
use ottla_metadata::mirror::{INVENTORY_SCOPE, OpenTransactions, TRANSACTIONS_SCOPE, USERS_SCOPE};
use ottla_metadata::{MetadataImage, TRANSACTION_TOPIC, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_mirrors::{DescribeMirrorsRequest, DescribeMirrorsResponse};

use crate::handler::transaction::list_transactions::list_transactions_in_partition;
use crate::mirrors::{Asked, MirrorAnswer, call_mirror_task, refusal};
use crate::request::authorize::{Operation, Resource, has_authorizer, permits};
use crate::request::context::Context;
use crate::request::partitions::await_metadata_applied;

/// The number of open transactions that one broker names.
const NAMED_TRANSACTIONS_MAX: usize = 20;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeMirrorsRequest<'r>,
) -> DescribeMirrorsResponse<'r> {
    let (error_code, error_message, mirrors) = if request.scope == TRANSACTIONS_SCOPE {
        describe_open_transactions(cx).await
    } else {
        match authorized_query(cx, request) {
            Ok(asked) => call_mirror_task(cx, Operation::Describe, asked).await,
            Err(reason) => (
                ErrorCode::ClusterAuthorizationFailed,
                Some(reason.into()),
                Vec::new(),
            ),
        }
    };
    DescribeMirrorsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        mirrors: mirrors.into(),
    }
}

/// A coordinator that cannot list its transactions is left out of the answer's partitions.
async fn describe_open_transactions(cx: &Context) -> MirrorAnswer {
    if let Some(refusal) = refusal(cx, Operation::Describe) {
        return refusal;
    }
    let image = cx.broker.metadata.image();
    // The coordinators let transactions begin until they have got the image.
    let is_applied = await_metadata_applied(&cx.broker, image.version()).await;
    let topic = image.topics().by_name(TRANSACTION_TOPIC);
    let mut open = OpenTransactions {
        is_read_only: is_applied && image.read_only().is_some(),
        partition_count: topic.map_or(0, |it| it.partition_count()),
        ..OpenTransactions::default()
    };
    let is_open = |state: &State| matches!(state, State::Ongoing | State::Prepare { .. });
    let filter = ListFilter {
        states: Some(State::ALL.into_iter().filter(is_open).collect()),
        ..ListFilter::default()
    };
    for partition in cx.broker.transactions.led(&image) {
        if let Ok(listed) = list_transactions_in_partition(cx, partition, &filter).await {
            let room = NAMED_TRANSACTIONS_MAX - open.ids.len();
            let ids = listed.iter().take(room).map(|it| it.id.to_string());
            open.ids.extend(ids);
            open.partitions.push(partition.get());
        }
    }
    match serde_json::to_vec(&open) {
        Ok(json) => (ErrorCode::None, None, json),
        Err(error) => unreachable!("numbers and strings are valid JSON: {error}"),
    }
}

/// Parses the query, and decides whether the caller may export credentials.
fn authorized_query(cx: &Context, request: DescribeMirrorsRequest<'_>) -> Result<Asked, String> {
    let image = cx.broker.metadata.image();
    match request.scope {
        INVENTORY_SCOPE => Ok(Asked::Inventory {
            hidden_topics: topics_hidden_from_caller(cx, &image),
            export_refusal: CredentialExportAccessCheck::for_caller(cx, &image)
                .authorize_export()
                .err(),
            image,
        }),
        USERS_SCOPE => CredentialExportAccessCheck::for_caller(cx, &image)
            .authorize_export()
            .map(|()| Asked::Users),
        scope => Ok(Asked::Describe {
            name: request.name.map(Cow::into_owned),
            scope,
        }),
    }
}

fn topics_hidden_from_caller(cx: &Context, image: &MetadataImage) -> BTreeSet<TopicId> {
    let hidden = image
        .topics()
        .iter()
        .filter(|it| !permits(cx, Operation::Describe, Resource::Topic(it.name())));
    hidden.map(|it| it.id()).collect_tree()
}

/// The inputs to the decision whether a caller may export the users' credentials (invariant A3).
#[derive(Clone, Copy)]
struct CredentialExportAccessCheck<'a> {
    allowed: Option<&'a str>,
    caller: &'a str,
    has_authorizer: bool,
    has_tls: bool,
}

impl<'a> CredentialExportAccessCheck<'a> {
    fn for_caller(cx: &'a Context, image: &'a MetadataImage) -> Self {
        let mut listeners = cx.broker.config.security.listeners.iter();
        Self {
            allowed: image.mirrors().site().user_export.as_deref(),
            caller: &cx.connection.principal,
            has_authorizer: has_authorizer(cx),
            has_tls: listeners.any(|it| *it.name == *cx.connection.listener && it.tls.is_some()),
        }
    }

    fn authorize_export(self) -> Result<(), String> {
        let caller = self.caller;
        if !self.has_authorizer {
            return Err("the source exports no users without an authorizer".to_owned());
        }
        if self.allowed != Some(caller) {
            return Err(format!(
                "the source does not export its users to {caller}: run `ottla user allow-export` there"
            ));
        }
        if !self.has_tls {
            return Err(
                "the source exports its users only over TLS: use a listener with TLS".to_owned(),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invariant A3: an export of users contains their credentials. It is therefore refused unless
    /// the caller is the allowed principal, an authorizer is configured, and TLS is in use.
    #[test]
    fn exporting_users_requires_the_allowed_principal_an_authorizer_and_tls() {
        let allowed = CredentialExportAccessCheck {
            allowed: Some("User:standby"),
            caller: "User:standby",
            has_authorizer: true,
            has_tls: true,
        };
        assert_eq!(allowed.authorize_export(), Ok(()));
        for (export, reason) in [
            (
                CredentialExportAccessCheck {
                    allowed: None,
                    ..allowed
                },
                "allow-export",
            ),
            (
                CredentialExportAccessCheck {
                    caller: "User:admin",
                    ..allowed
                },
                "User:admin",
            ),
            (
                CredentialExportAccessCheck {
                    has_authorizer: false,
                    ..allowed
                },
                "authorizer",
            ),
            (
                CredentialExportAccessCheck {
                    has_tls: false,
                    ..allowed
                },
                "TLS",
            ),
        ] {
            assert!(
                export.authorize_export().unwrap_err().contains(reason),
                "{reason}"
            );
        }
    }
}
