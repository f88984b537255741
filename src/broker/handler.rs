//! The request handlers. Each API has a module of its own, beside the helpers of its area.

pub(crate) mod call_registry;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod copies;
pub(crate) mod group;
pub(crate) mod monitoring;
pub mod records;
mod repeated;
pub(crate) mod replicas;
pub(crate) mod security;
pub(crate) mod share;
pub(crate) mod topics;
pub(crate) mod transaction;

use ottla_wire::api::ApiKey;

use self::cluster::api_versions;
use self::records::produce;
use super::reply::Reply;
use crate::request::context::{Body, Context};

/// Answers a request in an unsupported version with an error. This is called only for `Produce` v0
/// to v2, and for an `ApiVersions` request that is newer than this broker supports.
pub(crate) fn refuse_unsupported_version(cx: &Context, body: &Body) -> Reply {
    match cx.api {
        ApiKey::ApiVersions => api_versions::unsupported_version_reply(cx),
        ApiKey::Produce => produce::refuse_unsupported_version(cx, body),
        api => unreachable!("{api} is served in every version that it is read in"),
    }
}

#[cfg(test)]
pub(crate) mod tests;
