//! Removes the throttle on replica moves between this broker's data directories once the moves have
//! finished. The broker has to request the removal, because the controller cannot see when such
//! moves finish.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::move_throttle::{DIRECTORY_RATE, END, MARKER};
use ottla_metadata::{ConfigResource, ImageVersion};
use ottla_security::principal;
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::Broker;
use crate::request::context::ConnectionContext;
use crate::request::dispatch::Dispatcher;
use crate::threads::core::Core;

/// How often the broker checks whether replicas are still moving between its directories. Once two
/// checks in a row find no move, the broker removes the throttle on such moves. A single check
/// could fall between a client's requests to set the throttle and to start the moves.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Kafka's code of the config resource type `BROKER`.
const BROKER_RESOURCE_TYPE: i8 = 4;
/// Kafka's code of the config operation `SET`.
const CONFIG_OPERATION_SET: i8 = 0;

/// Removes the throttle on replica moves between this broker's data directories, each time that all
/// such moves have finished. Run this task inside a `LocalSet`.
pub async fn run(broker: Arc<Broker>) {
    let resource = ConfigResource::Broker(broker.id);
    let core = Core::start();
    let mut applied = broker.applied.subscribe();
    loop {
        let is_throttled = broker
            .metadata
            .load()
            .move_throttle(&resource, DIRECTORY_RATE)
            .is_some();
        // Wait until the broker has applied its first metadata image. Moves that a restart has
        // interrupted resume only at that point.
        let has_resumed = *applied.borrow_and_update() > ImageVersion::default();
        if !(is_throttled && has_resumed) {
            if applied.changed().await.is_err() {
                return;
            }
            continue;
        }
        let was_idle = has_no_future_replicas(&broker);
        tokio::time::sleep(CHECK_INTERVAL).await;
        if was_idle && has_no_future_replicas(&broker) {
            let connection = ConnectionContext::of_node(principal::NODE);
            let dispatcher = Dispatcher::new(broker.clone(), core.clone(), connection);
            // If the request fails, the next check repeats it.
            dispatcher.ask(&throttle_removal_request(&broker)).await;
        }
    }
}

fn has_no_future_replicas(broker: &Broker) -> bool {
    broker.replicas.directory_moves().futures().is_empty()
}

fn throttle_removal_request(broker: &Broker) -> IncrementalAlterConfigsRequest<'static> {
    IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: BROKER_RESOURCE_TYPE,
            resource_name: broker.id.to_string().into(),
            configs: vec![AlterableConfig {
                name: MARKER.into(),
                config_operation: CONFIG_OPERATION_SET,
                value: Some(END.into()),
            }],
        }],
        validate_only: false,
    }
}
