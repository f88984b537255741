//! Commands that change settings go on when the controller changes.

use std::sync::Mutex;

use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::incremental_alter_configs::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsResponse,
};

use super::fake::{self, Fake, Reply};
use crate::lab::run::ottla;

/// A drain or a decommission failed with "this node is not the controller".
#[test]
fn a_drain_retries_until_a_controller_answers() {
    let broker = Fake::bind();
    let address = broker.address();
    let errors = Mutex::new(vec![ErrorCode::NotController, ErrorCode::RequestTimedOut]);
    broker.serve(
        &[ApiKey::Metadata, ApiKey::IncrementalAlterConfigs],
        move |header, _, writer| {
            if header.api == ApiKey::Metadata {
                fake::metadata(&[(1, address)], &[]).encode(writer, header.version);
                return Reply::Answered;
            }
            let result = AlterConfigsResourceResponse {
                error_code: errors.lock().unwrap().pop().unwrap_or(ErrorCode::None),
                ..AlterConfigsResourceResponse::default()
            };
            let response = IncrementalAlterConfigsResponse {
                throttle_time_ms: 0,
                responses: vec![result],
            };
            response.encode(writer, header.version);
            Reply::Answered
        },
    );
    let done = ottla(&["broker", "drain", "1", "-b", &address.to_string()]);
    done.succeeded();
}
