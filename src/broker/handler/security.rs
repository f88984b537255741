//! The APIs for users, ACLs and quotas, and their helpers: authorization, calls to the controller,
//! and a common error type.

pub(super) mod access_status;
pub(crate) mod acl_fields;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod create_acls;
pub(crate) mod delete_acls;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;

use std::borrow::Cow;

use ottla_controller::ControllerError;
use ottla_controller::command::SecurityError;
use ottla_security::access::is_enforced;
use ottla_security::groups;
use ottla_wire::error_code::ErrorCode;

use crate::control::admin::ControllerCallError;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Context, REQUEST_TIMEOUT_MS};

/// An error code and its message, for a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) message: Cow<'static, str>,
}

impl Failure {
    pub(crate) fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        let message = message.into();
        Self { code, message }
    }

    pub(crate) fn invalid_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }
}

impl From<ControllerCallError> for Failure {
    fn from(error: ControllerCallError) -> Self {
        Self::new(error.code, error.message)
    }
}

impl From<SecurityError> for Failure {
    fn from(error: SecurityError) -> Self {
        let code = match error {
            SecurityError::Level(_) => ErrorCode::UnsupportedVersion,
            // Answer with `NOT_CONTROLLER`, because that code makes clients retry.
            SecurityError::Incomplete => ErrorCode::NotController,
            SecurityError::NoSuchCredential => ErrorCode::ResourceNotFound,
        };
        Self::new(code, error.to_string())
    }
}

/// Converts a result into the `error_code` and `error_message` fields of a response.
pub(super) fn error_code_and_message<T>(
    result: &Result<T, Failure>,
) -> (ErrorCode, Option<Cow<'static, str>>) {
    match result {
        Ok(_) => (ErrorCode::None, None),
        Err(failure) => (failure.code, Some(failure.message.clone())),
    }
}

pub(super) fn check_cluster_access(cx: &Context, operation: Operation) -> Result<(), Failure> {
    if authorize(cx, operation, Resource::Cluster) {
        return Ok(());
    }
    let principal = &cx.connection.principal;
    let message = if groups::are_unknown(&cx.connection.groups()) {
        format!(
            "{principal} may not {operation} the cluster: {}.",
            groups::WHY_UNKNOWN
        )
    } else {
        format!("{principal} may not {operation} the cluster.")
    };
    Err(Failure::new(ErrorCode::ClusterAuthorizationFailed, message))
}

/// Checks that the client may perform `operation` on the cluster, and that an authorizer is
/// configured, as the ACL APIs require.
pub(super) fn check_access_to_acl_apis(cx: &Context, operation: Operation) -> Result<(), Failure> {
    check_cluster_access(cx, operation)?;
    if cx.broker.security.access.has_authorizer() {
        return Ok(());
    }
    let message = "No Authorizer is configured: set authorizer.class.name on every node.";
    Err(Failure::new(ErrorCode::SecurityDisabled, message))
}

/// Whether the cluster needs `ottla cluster upgrade` before it supports users, ACLs and quotas.
pub(crate) fn is_feature_level_too_low(cx: &Context) -> bool {
    !is_enforced(&cx.broker.metadata.load())
}

/// Waits for the controller's answer. Fails at once if the cluster's feature level is too low.
pub(super) async fn ask_controller<T>(
    cx: &Context,
    answer: impl Future<Output = Result<T, ControllerError>>,
) -> Result<T, Failure> {
    if is_feature_level_too_low(cx) {
        return Err(SecurityError::Level(cx.broker.metadata.load().feature_level()).into());
    }
    Ok(cx.await_controller(REQUEST_TIMEOUT_MS, answer).await?)
}
