//! Every broker changes its own loggers, even if the controller has to decide the rest of the
//! request.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::lab::Lab;

const TOPIC: i8 = 2;
const LOGGERS: i8 = 8;

fn set<'a>(kind: i8, name: &'a str, key: &'a str, value: &'a str) -> AlterConfigsResource<'a> {
    AlterConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configs: vec![AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        }],
    }
}

#[test]
fn one_request_changes_loggers_and_a_topic() {
    let lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t", "");
    for id in lab.running() {
        let broker = id.to_string();
        let request = IncrementalAlterConfigsRequest {
            resources: vec![
                set(TOPIC, "absent", "retention.ms", "60000"),
                set(LOGGERS, &broker, "root", "WARN"),
                set(TOPIC, "t", "retention.ms", "60000"),
            ],
            validate_only: false,
        };
        let results: Vec<_> = lab.connect(id).call(1, &request, |response| {
            let results = response.responses.iter();
            results
                .map(|it| (it.resource_type, it.error_code))
                .collect()
        });
        let expected = [
            (TOPIC, ErrorCode::UnknownTopicOrPartition),
            (LOGGERS, ErrorCode::None),
            (TOPIC, ErrorCode::None),
        ];
        assert_eq!(results, expected, "through node {id}");
    }
}
