//! `AlterClientQuotas`: sets and removes quotas. Each entry of the request changes one entity, such
//! as a user, and is refused as a whole if one of its changes is invalid. The valid entries go to
//! the controller in one command.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ottla_controller::command::AlterQuotas;
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryData, OpData,
    RequestedEntityData, RequestedEntryData,
};

use super::{Failure, ask_controller, check_cluster_access, error_code_and_message};
use crate::request::authorize::Operation;
use crate::request::context::Context;

type QuotaChange = (QuotaEntity, QuotaKey, Option<QuotaValue>);

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterClientQuotasRequest<'r>,
) -> AlterClientQuotasResponse<'r> {
    let access = check_cluster_access(cx, Operation::AlterConfigs);
    let mut named = BTreeSet::new();
    let checked = request.entries.iter().map(|entry| {
        access
            .clone()
            .and_then(|()| parse_changes(entry, &mut named))
    });
    let checked: Vec<Result<Vec<QuotaChange>, Failure>> = checked.collect();
    let command = AlterQuotas {
        changes: checked.iter().flatten().flatten().cloned().collect(),
        validate_only: request.validate_only,
    };
    let altered = alter_quotas(cx, command).await;
    // The response lists each entity once, with the result of its last entry in the request. A
    // second entry for the same entity is invalid, so a repeated entity gets an error even if its
    // first entry was applied.
    let mut answered = BTreeSet::new();
    let mut entries = Vec::new();
    for (entry, checked) in request.entries.into_iter().zip(checked).rev() {
        let parts = entry.entity.into_iter();
        let parts: BTreeMap<_, _> = parts
            .map(|part| (part.entity_type, part.entity_name))
            .collect_tree();
        if answered.insert(parts.clone()) {
            let (error_code, error_message) =
                error_code_and_message(&checked.and_then(|_| altered.clone()));
            let entity = parts
                .into_iter()
                .map(|(entity_type, entity_name)| EntityData {
                    entity_type,
                    entity_name,
                });
            entries.push(EntryData {
                error_code,
                error_message,
                entity: entity.collect(),
            });
        }
    }
    entries.reverse();
    AlterClientQuotasResponse {
        throttle_time_ms: 0,
        entries,
    }
}

async fn alter_quotas(cx: &Context, command: AlterQuotas) -> Result<(), Failure> {
    if !command.changes.is_empty() {
        ask_controller(cx, cx.broker.admin.controller.alter_quotas(command)).await??;
    }
    Ok(())
}

/// Validates the changes to one entity. `named` collects the entities seen so far in the request,
/// to detect duplicates.
fn parse_changes(
    entry: &RequestedEntryData<'_>,
    named: &mut BTreeSet<QuotaEntity>,
) -> Result<Vec<QuotaChange>, Failure> {
    let entity = parse_entity(&entry.entity)?;
    if !named.insert(entity.clone()) {
        return Err(Failure::invalid_request("Ignoring duplicate entity"));
    }
    let mut keys = BTreeSet::new();
    let mut changes = Vec::new();
    for op in &entry.ops {
        if !keys.insert(&op.key) {
            return Err(Failure::invalid_request(format!(
                "Duplicate quota key {}",
                op.key
            )));
        }
        let is_of_entity =
            |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
        match QuotaKey::from_name(&op.key).filter(is_of_entity) {
            Some(key) if op.remove => changes.push((entity.clone(), key, None)),
            Some(key) => changes.push((entity.clone(), key, Some(parse_quota_value(key, op)?))),
            None if op.remove => {}
            None => {
                return Err(Failure::invalid_request(format!(
                    "Invalid configuration key {}",
                    op.key
                )));
            }
        }
    }
    Ok(changes)
}

fn parse_entity(parts: &[RequestedEntityData<'_>]) -> Result<QuotaEntity, Failure> {
    let mut entity = QuotaEntity::default();
    for RequestedEntityData {
        entity_type: kind,
        entity_name: name,
    } in parts
    {
        let place = entity.part_mut(kind).ok_or_else(|| {
            Failure::invalid_request(format!("Unhandled client quota entity type: {kind}"))
        })?;
        if name.as_deref() == Some("") {
            return Err(Failure::invalid_request(format!(
                "Empty {kind} not supported"
            )));
        }
        *place = Some(EntityName::from_wire(name.as_deref()));
    }
    match &entity.ip {
        None if parts.is_empty() => Err(Failure::invalid_request(
            "Invalid empty client quota entity",
        )),
        Some(_) if entity.parts().count() > 1 => Err(Failure::invalid_request(
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
        )),
        Some(EntityName::Named(host)) if host != "localhost" && host.parse::<IpAddr>().is_err() => {
            Err(Failure::invalid_request(format!(
                "{host} is not a valid IP address."
            )))
        }
        _ => Ok(entity),
    }
}

fn parse_quota_value(key: QuotaKey, op: &OpData<'_>) -> Result<QuotaValue, Failure> {
    let name = key.name();
    let value = QuotaValue::new(op.value)
        .ok_or_else(|| Failure::invalid_request(format!("Quota {name} must be greater than 0")))?;
    let largest = match key {
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => return Ok(value),
        QuotaKey::ConnectionCreationRate => f64::from(i32::MAX),
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => 2_f64.powi(63),
    };
    if op.value > largest {
        return Err(Failure::invalid_request(format!(
            "Proposed value for {name} is too large."
        )));
    }
    if op.value.fract() > 1e-6 {
        return Err(Failure::invalid_request(format!(
            "{name} cannot be a fractional value."
        )));
    }
    Ok(value)
}
