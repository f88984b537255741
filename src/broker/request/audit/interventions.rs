//! Audits *interventions*: requests with which an operator changes an application's state, such as
//! an `OffsetCommit` that resets offsets.
//!
//! Applications use these APIs all the time, so only some requests are recorded. The protocol does
//! not mark an operator's request, so the broker recognizes admin tools by their client id. Two
//! actions are recorded for any client id: an `InitProducerId` that aborts another producer's open
//! transaction, and an export of credentials.

use ottla_coordinator::transaction::request::{Answer, Operation};
use ottla_coordinator::transaction::state::State;
use ottla_metadata::mirror::USERS_SCOPE;
use ottla_metadata::{MetadataImage, TopicId};
use ottla_security::shortened;
use ottla_wire::messages::describe_mirrors::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use ottla_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use ottla_wire::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_wire::reader::{DecodeError, Reader};

use super::targets::{Target, target, targets_or_placeholder};
use crate::request::context::{Body, Context};
use crate::transactions;

/// The prefix of the default client id of Kafka's admin client, which Kafka's scripts use.
const ADMIN_CLIENT_ID_PREFIX: &str = "adminclient-";

pub(crate) enum OperatorIntervention {
    /// An `InitProducerId` request that fences the current producer of the transactional id `id`.
    /// `was_open` says whether that producer had an open transaction, which the request aborts.
    ProducerTakeover { id: String, was_open: bool },
    /// An `OffsetCommit` without a member id, with which an admin tool resets a group's offsets.
    OffsetReset,
    /// `LeaveGroup` from a tool that removes members from a group.
    MemberRemoval,
    /// `DescribeMirrors` asks for the users' credentials.
    CredentialExport,
}

/// Whether the request comes from the `ottla` CLI or Kafka's admin client. Requests from mirrors do
/// not count: mirrors use the CLI's client id too, and their offset commits every few seconds would
/// flood the audit log.
fn is_from_admin_tool(cx: &Context) -> bool {
    let is_admin = |id: &str| id.starts_with(ADMIN_CLIENT_ID_PREFIX);
    (cx.is_from_own_client() || cx.client_id.as_deref().is_some_and(is_admin))
        && !cx.is_internal_request()
}

/// Classifies a request that may be an operator's action.
/// [`OperatorIntervention::check_needs_audit`] then decides whether to audit it.
pub(crate) type Recognizer = fn(&Context, &Body) -> Option<OperatorIntervention>;

pub(crate) fn producer_takeover(cx: &Context, body: &Body) -> Option<OperatorIntervention> {
    let asked = InitProducerIdRequest::decode(&mut body.reader(), cx.version).ok()?;
    // A request with a producer id only bumps the sender's own epoch, so it is not audited.
    let id = asked.transactional_id.filter(|_| asked.producer_id < 0)?;
    Some(OperatorIntervention::ProducerTakeover {
        id: id.into_owned(),
        was_open: false,
    })
}

pub(crate) fn offset_reset(cx: &Context, body: &Body) -> Option<OperatorIntervention> {
    if !is_from_admin_tool(cx) {
        return None;
    }
    let asked = OffsetCommitRequest::decode(&mut body.reader(), cx.version).ok()?;
    asked
        .member_id
        .is_empty()
        .then_some(OperatorIntervention::OffsetReset)
}

pub(crate) fn member_removal(cx: &Context, _: &Body) -> Option<OperatorIntervention> {
    is_from_admin_tool(cx).then_some(OperatorIntervention::MemberRemoval)
}

pub(crate) fn credential_export(cx: &Context, body: &Body) -> Option<OperatorIntervention> {
    let asked = DescribeMirrorsRequest::decode(&mut body.reader(), cx.version).ok()?;
    (asked.scope == USERS_SCOPE).then_some(OperatorIntervention::CredentialExport)
}

impl OperatorIntervention {
    /// Whether the request must be audited. An `InitProducerId` is audited only if it comes from an
    /// admin tool or finds a transaction open. Call this before the request is handled, because
    /// handling aborts the open transaction.
    pub(super) async fn check_needs_audit(&mut self, cx: &Context) -> bool {
        let Self::ProducerTakeover { id, was_open } = self else {
            return true;
        };
        let found = transactions::ask_local_coordinator(&cx.broker, id, Operation::Describe).await;
        *was_open = matches!(found, Ok(Answer::Described(it)) if it.state == State::Ongoing);
        *was_open || is_from_admin_tool(cx)
    }

    pub(super) fn targets(
        &self,
        image: &MetadataImage,
        request: &mut Reader<'_>,
        response: &mut Reader<'_>,
        version: i16,
    ) -> Result<Vec<Target>, DecodeError> {
        Ok(match self {
            Self::ProducerTakeover { id, was_open } => {
                let error = InitProducerIdResponse::decode(response, version)?.error_code;
                let detail = if *was_open {
                    "abort the open transaction and fence its producer"
                } else {
                    "fence any earlier producer"
                };
                vec![target(
                    format!("TransactionalId:{id}"),
                    detail.to_owned(),
                    error,
                )]
            }
            Self::OffsetReset => offset_reset_targets(
                image,
                &OffsetCommitRequest::decode(request, version)?,
                &OffsetCommitResponse::decode(response, version)?,
            ),
            Self::CredentialExport => {
                let error = DescribeMirrorsResponse::decode(response, version)?.error_code;
                let detail = "export the credentials of all users".to_owned();
                vec![target("Cluster".to_owned(), detail, error)]
            }
            Self::MemberRemoval => {
                let name = group_resource(&LeaveGroupRequest::decode(request, version)?.group_id);
                let told = LeaveGroupResponse::decode(response, version)?;
                let members = told.members.iter().map(|one| {
                    let member = one.group_instance_id.as_ref().unwrap_or(&one.member_id);
                    target(
                        name.clone(),
                        format!("remove member {}", shortened(member)),
                        one.error_code,
                    )
                });
                targets_or_placeholder(members.collect(), name, told.error_code)
            }
        })
    }
}

fn group_resource(name: &str) -> String {
    format!("Group:{}", shortened(name))
}

/// Returns an audit entry for each partition of an `OffsetCommit`. The response must list the
/// partitions in the order of the request.
fn offset_reset_targets(
    image: &MetadataImage,
    asked: &OffsetCommitRequest<'_>,
    told: &OffsetCommitResponse<'_>,
) -> Vec<Target> {
    let mut targets = Vec::new();
    for (topic, outcomes) in asked.topics.iter().zip(&told.topics) {
        let by_id = image.topics().by_id(TopicId::new(topic.topic_id));
        let name = shortened(by_id.map_or(&*topic.name, |it| it.name()));
        for (one, outcome) in topic.partitions.iter().zip(&outcomes.partitions) {
            let detail = format!(
                "{name}-{} to offset {}",
                one.partition_index, one.committed_offset
            );
            targets.push(target(
                group_resource(&asked.group_id),
                detail,
                outcome.error_code,
            ));
        }
    }
    targets
}
