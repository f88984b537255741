//! `DescribeClientQuotas`: returns the quotas of the entities (users, client ids or IP addresses)
//! that match a filter.

use std::collections::BTreeMap;

use ottla_metadata::quota::{CLIENT_ID, EntityName, IP, QuotaEntity, USER};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};

use super::{Failure, check_cluster_access, error_code_and_message};
use crate::request::authorize::Operation;
use crate::request::context::Context;

/// The values of a filter component's `match_type`: match one exact name, the default entity, or
/// any name.
const MATCH_EXACT_NAME: i8 = 0;
const MATCH_DEFAULT_ENTITY: i8 = 1;
const MATCH_ANY_NAME: i8 = 2;

/// A parsed filter: for each entity type (such as `user`), the name that a matching entity must
/// have. `None` matches any name.
type EntityFilter<'a> = BTreeMap<&'a str, Option<EntityName>>;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeClientQuotasRequest<'r>,
) -> DescribeClientQuotasResponse<'r> {
    let found = matching_quotas(cx, &request);
    let (error_code, error_message) = error_code_and_message(&found);
    DescribeClientQuotasResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: error_message.or_else(|| Some("".into())),
        entries: found.ok(),
    }
}

fn matching_quotas<'r>(
    cx: &Context,
    request: &DescribeClientQuotasRequest<'r>,
) -> Result<Vec<EntryData<'r>>, Failure> {
    check_cluster_access(cx, Operation::DescribeConfigs)?;
    let filter = parse_filter(&request.components)?;
    let image = cx.broker.metadata.image();
    let mut matched: BTreeMap<&QuotaEntity, Vec<ValueData<'r>>> = BTreeMap::new();
    for (entity, key, value) in image.quotas().iter() {
        let wanted = entity.parts().filter(|(kind, name)| {
            filter
                .get(kind)
                .is_some_and(|wanted| wanted.as_ref().is_none_or(|wanted| wanted == *name))
        });
        if wanted.count() == filter.len()
            && (!request.strict || entity.parts().count() == filter.len())
        {
            matched.entry(entity).or_default().push(ValueData {
                key: key.name().into(),
                value: value.get(),
            });
        }
    }
    let entries = matched.into_iter().map(|(entity, values)| {
        let parts = entity.parts().map(|(kind, name)| EntityData {
            entity_type: kind.into(),
            entity_name: name.to_wire().map(|name| name.to_owned().into()),
        });
        EntryData {
            entity: parts.collect(),
            values,
        }
    });
    Ok(entries.collect())
}

fn parse_filter<'a>(components: &'a [ComponentData<'_>]) -> Result<EntityFilter<'a>, Failure> {
    let mut filter = EntityFilter::new();
    for component in components {
        let kind = &*component.entity_type;
        if kind.is_empty() || filter.contains_key(kind) {
            return Err(Failure::invalid_request(format!(
                "Entity type `{kind}` is empty or appears more than once in the filter."
            )));
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err(Failure::new(
                ErrorCode::UnsupportedVersion,
                format!("Unsupported entity type {kind}"),
            ));
        }
        let name = match (component.match_type, component.matched.as_deref()) {
            (MATCH_EXACT_NAME, name @ Some(_)) | (MATCH_DEFAULT_ENTITY, name @ None) => {
                Some(EntityName::from_wire(name))
            }
            (MATCH_ANY_NAME, None) => None,
            (other, _) => {
                return Err(Failure::invalid_request(format!(
                    "Match type {other} is unknown, or does not fit its match string."
                )));
            }
        };
        filter.insert(kind, name);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return Err(Failure::invalid_request(
            "IP filter component should not be used with user or clientId filter component.",
        ));
    }
    Ok(filter)
}
