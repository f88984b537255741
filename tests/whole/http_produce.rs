//! Producing over HTTP on real nodes. The tables beside the code cover the formats and the
//! verdicts.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::lab::http::{basic, exchange, http_socket, round_trip, status_and_body};
use crate::lab::records::consume;
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER, PASSWORD};
use crate::lab::{IDS, Lab, free_address, until_answer};
use crate::mirror::downgrade;

/// The status of a response, and its JSON body.
type Reply = (u16, Value);

/// The whole response. Each of the `headers` ends with a line break.
fn send(socket: TcpStream, path: &str, headers: &str, body: &str) -> String {
    let head = format!(
        "POST {path} HTTP/1.1\r\n{headers}Content-Length: {}",
        body.len()
    );
    exchange(socket, &head, body)
}

fn parsed(response: &str) -> Reply {
    let (status, body) = status_and_body(response);
    (status, serde_json::from_str(&body).unwrap())
}

pub(crate) fn post(lab: &Lab, path: &str, headers: &str, body: &str) -> Reply {
    parsed(&send(http_socket(lab.node(1)), path, headers, body))
}

/// A call of Confluent's REST Proxy.
fn rest(lab: &Lab, topic: &str, format: &str, body: &Value) -> Reply {
    let header = format!("Content-Type: application/vnd.kafka.{format}.v2+json\r\n");
    post(lab, &format!("/topics/{topic}"), &header, &body.to_string())
}

#[track_caller]
fn assert_refused(reply: &Reply, code: u16, advice: &str) {
    let (status, answer) = reply;
    let is_expected = answer["error_code"] == code
        && code.to_string().starts_with(&status.to_string())
        && answer["message"].as_str().unwrap().contains(advice);
    assert!(is_expected, "{status} {answer}");
}

/// The records of a topic in the format of `ottla consume`, sorted.
fn printed(lab: &Lab, topic: &str, format: &str) -> Vec<String> {
    let line = format!("consume {topic} --from-beginning --exit -f {format}\\n");
    let mut lines: Vec<_> = lab.run(&line, "").lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn records_are_where_the_answer_says_and_keys_go_where_producers_send_them() {
    let lab = Lab::start();
    let created = post(&lab, "/topics/new", "", r#"{"records": [1]}"#);
    assert_eq!(
        created,
        (200, json!({"topic": "new", "partition": 0, "offset": 0}))
    );
    assert_eq!(consume(&mut lab.connect(1), "new"), [r#"{"records": [1]}"#]);

    lab.run("topic create t -p 7 -c max.message.bytes=200", "");
    let (_, keyed) = post(&lab, "/topics/t?key=a%2Fb", "", "plain");
    lab.run("produce t --key a/b", "kafka");
    let partition = &keyed["partition"];
    let mut expected = vec![
        format!("{partition}:0:a/b:plain"),
        format!("{partition}:1:a/b:kafka"),
    ];

    // They need several batches in each partition, and the last one fits into none.
    let value = |number: usize| "v".repeat(if number == 40 { 300 } else { 50 });
    let records: Vec<_> = (0..=40)
        .map(|it| json!({"key": it, "value": value(it)}))
        .collect();
    let (status, answer) = rest(&lab, "t", "json", &json!({ "records": records }));
    let offsets = answer["offsets"].as_array().unwrap();
    assert_eq!((status, &offsets[40]["error_code"]), (200, &json!(50002)));
    for (key, place) in offsets[..40].iter().enumerate() {
        let value = value(key);
        expected.push(format!(
            "{}:{}:{key}:\"{value}\"",
            place["partition"], place["offset"]
        ));
    }

    let misplaced = json!({"records": [{"value": "YQ=="}, {"value": "YQ==", "partition": 7}]});
    assert_refused(
        &rest(&lab, "t", "binary", &misplaced),
        40402,
        "7 partitions",
    );
    assert_refused(
        &post(&lab, "/topics/t", "", &value(40)),
        413,
        "MESSAGE_TOO_LARGE",
    );
    expected.sort();
    assert_eq!(printed(&lab, "t", "%p:%o:%k:%v"), expected);
}

#[test]
fn records_are_encoded_by_their_schemas_and_a_topic_can_require_them() {
    let lab = Lab::start();
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"b","type":["null","bytes"]}]}"#;
    let protobuf = r#"syntax = "proto3"; message R { string s = 1; }"#;
    for (id, format, schema, value, payload) in [
        (
            1,
            "avro",
            avro,
            json!({"b": {"bytes": "abcd"}}),
            "\x02\x08abcd",
        ),
        (2, "protobuf", protobuf, json!({"s": "x"}), "\0\n\x01x"),
        (
            3,
            "jsonschema",
            r#"{"type":"object"}"#,
            json!({"n": 1}),
            r#"{"n":1}"#,
        ),
    ] {
        let setting = "confluent.value.schema.validation=true";
        lab.run(&format!("topic create {format} -p 1 -c {setting}"), "");
        let records = json!([{ "value": value }]);
        let by_text = json!({"value_schema": schema, "records": records});
        assert_eq!(
            rest(&lab, format, format, &by_text).1["value_schema_id"],
            id
        );
        let by_id = json!({"value_schema_id": id, "records": records});
        assert_eq!(
            rest(&lab, format, format, &by_id).1["offsets"][0]["offset"],
            1
        );

        let partly_wrong =
            json!({"value_schema_id": id, "records": [{"value": value}, {"value": 1}]});
        assert_refused(
            &rest(&lab, format, format, &partly_wrong),
            42203,
            "records[1].value",
        );
        assert_refused(
            &post(&lab, &format!("/topics/{format}"), "", "plain"),
            422,
            "no schema id",
        );
        let stored = format!("\0\0\0\0{}{payload}", char::from(id));
        assert_eq!(
            consume(&mut lab.connect(1), format),
            [stored.clone(), stored]
        );
    }
    let with = |name: &str, schema: Value| json!({name: schema, "records": [{"value": 1}]});
    let wide = json!({"type": "record", "name": "W", "fields": [{"name": "s", "type": "string", "default": "x".repeat(100_000)}]});
    let expanding =
        json!({"value_schema": wide.to_string(), "records": vec![json!({"value": {}}); 100]});
    for (topic, body, code, advice) in [
        ("avro", with("value_schema_id", json!(99)), 42205, "99"),
        ("avro", with("value_schema_id", json!(2)), 42205, "PROTOBUF"),
        (
            "avro",
            with("value_schema", json!(r#""int""#)),
            42205,
            "incompatible",
        ),
        ("wide", expanding, 413, "send fewer"),
    ] {
        assert_refused(&rest(&lab, topic, "avro", &body), code, advice);
    }
    assert_refused(&post(&lab, "/topics/_schemas", "", "v"), 40301, "internal");
}

#[test]
fn no_other_origin_and_no_other_port_can_write_and_an_upgrade_leaves_it_off() {
    let of_registry = free_address();
    let lab = Lab::with(&[
        &format!("schema.registry.listener={of_registry}"),
        "auto.create.topics.enable=false",
    ]);
    lab.run("topic create t -p 1", "");
    for (path, headers, code, advice) in [
        (
            "/topics/t",
            "Host: localhost\r\nOrigin: http://other.example\r\n",
            40301,
            "other.example",
        ),
        (
            "/topics/t",
            "Host: localhost\r\nOrigin: null\r\n",
            40301,
            "null",
        ),
        (
            "/topics/t",
            "Host: localhost\r\nSec-Fetch-Site: cross-site\r\n",
            40301,
            "another origin",
        ),
        (
            "/topics/t",
            "Host: other.example\r\n",
            40301,
            "http.allowed.hosts",
        ),
        ("/topics/missing", "", 40401, "ottla topic create missing"),
        ("/consumers/g", "", 501, "Consuming over HTTP"),
    ] {
        assert_refused(&post(&lab, path, headers, "refused"), code, advice);
    }
    let at_registry = send(
        TcpStream::connect(of_registry).unwrap(),
        "/topics/t",
        "",
        "refused",
    );
    assert_refused(&parsed(&at_registry), 404, "/topics/t");

    assert!(downgrade(&lab));
    assert_refused(
        &post(&lab, "/topics/t", "", "refused"),
        40303,
        "ottla cluster upgrade",
    );
    lab.run("cluster upgrade", "");
    assert_refused(&post(&lab, "/topics/t", "", "refused"), 40303, "turned off");
    lab.run("broker config set http.produce=auto", "");
    assert_eq!(post(&lab, "/topics/t", "", "written").0, 200);
    assert_eq!(consume(&mut lab.connect(1), "t"), ["written"]);
}

/// Two of the nodes pass the records on, and must do so in the user's name.
#[test]
fn a1_logins_acls_and_quotas_apply_on_every_node() {
    let mut lab = Lab::three().with_keys();
    let secret = "cluster.secret.file={}/secret.txt";
    lab.listen("SASL_PLAINTEXT", &[ADMINISTRATOR, AUTHORIZER, secret]);
    for line in [
        "topic create t -p 1 -r 1",
        "user create app --new-password-file admin.txt",
        "user create reader --new-password-file admin.txt",
        "acl add --allow reader --operation read --topic t",
        "quota set user:app --produce 1KB",
        "acl add --allow app --operation write --topic t",
        "user create busy --new-password-file admin.txt",
        "quota set user:busy --request-percentage 0.0001",
        "acl add --allow busy --operation write --topic t",
    ] {
        lab.run(
            &format!("{line} --user admin --password-file admin.txt"),
            "",
        );
    }
    let ask = |node, user: &str, more_headers: &str, body: &str| {
        let login = basic(&format!("{user}:{PASSWORD}"));
        let headers = format!("{login}\r\n{more_headers}");
        send(http_socket(lab.node(node)), "/topics/t", &headers, body)
    };
    let avro = "Content-Type: application/vnd.kafka.avro.v2+json\r\n";
    let with_schema = json!({"value_schema": r#""int""#, "records": [{"value": 1}]}).to_string();
    for node in IDS {
        until_answer(
            || parsed(&ask(node, "app", avro, &with_schema)),
            |it| it.0 == 200,
        );
        assert_refused(
            &parsed(&ask(node, "reader", "", "v")),
            40301,
            "Write on the topic t",
        );
        let anonymous = send(http_socket(lab.node(node)), "/topics/t", "", "v");
        assert_refused(&parsed(&anonymous), 40101, "Log in");
    }
    let large = "x".repeat(900_000);
    until_answer(|| parsed(&ask(1, "app", "", &large)), |it| it.0 == 200);
    for node in IDS {
        let refused = until_answer(|| ask(node, "app", "", "v"), |it| parsed(it).0 != 503);
        assert_refused(&parsed(&refused), 429, "producer_byte_rate");
        assert!(refused.contains("retry-after: "), "{refused}");
    }
    until_answer(|| parsed(&ask(1, "busy", "", "v")), |it| it.0 == 429);
}

/// The answer was 404, which no client sends again.
#[test]
fn a_topic_whose_creation_is_delayed_is_not_called_missing() {
    let lab = Lab::start();
    lab.run(
        "quota set default-user --controller-mutation-rate 0.001",
        "",
    );
    until_answer(|| post(&lab, "/topics/first", "", "v"), |it| it.0 == 200);
    assert_refused(&post(&lab, "/topics/second", "", "v"), 50302, "not ready");
}

/// The answers were 404 and 422, after which senders drop their records.
#[test]
fn a_pause_refuses_a_new_topic_and_a_new_schema_only_for_now() {
    let lab = Lab::start();
    lab.run("topic create t", "");
    let with_schema = |schema: &str| {
        let body = json!({"value_schema": schema, "records": [{"value": 1}]});
        rest(&lab, "t", "avro", &body)
    };
    // The registry has no topic in the first round.
    for (topic, schema) in [("first", r#""int""#), ("second", r#""long""#)] {
        let path = format!("/topics/{topic}");
        lab.run("cluster read-only", "");
        assert_refused(&post(&lab, &path, "", "v"), 50302, "read-only");
        assert_refused(&with_schema(schema), 50302, "read-only");
        lab.run("cluster writable --yes", "");
        until_answer(|| post(&lab, &path, "", "v"), |it| it.0 == 200);
        until_answer(|| with_schema(schema), |it| it.0 == 200);
    }
}

/// The schema of a refused request stayed in the registry, where it made the corrected one
/// incompatible.
#[test]
fn a_refused_request_creates_no_topic_and_registers_no_schema() {
    let lab = Lab::with(&["num.partitions=2"]);
    let avro = "Content-Type: application/vnd.kafka.avro.v2+json\r\n";
    let body = |key_schema: &str, value_schema: &str| {
        let records = json!([{"key": 1, "value": 1}]);
        let keys = json!(key_schema).to_string();
        let values = json!(value_schema).to_string();
        json!({"key_schema": keys, "value_schema": values, "records": records}).to_string()
    };
    lab.run("topic create old -p 1", "");
    let only_value = json!({"value_schema": r#""string""#, "records": [{"value": "a"}]});
    assert_eq!(rest(&lab, "old", "avro", &only_value).0, 200);
    let listed = || [lab.run("topic list", ""), lab.run("schema list", "")];
    let has_traces = || {
        listed()
            .iter()
            .any(|it| it.contains("fresh") || it.contains("old-key"))
    };
    for (path, body, code, advice) in [
        ("fresh", body("int", "string"), 42203, "records[0].value"),
        ("fresh", body("int", "nonsense"), 42205, "fresh-value"),
        (
            "fresh/partitions/2",
            body("int", "int"),
            40401,
            "no partition 2",
        ),
        (
            "old/partitions/1",
            body("int", "int"),
            40402,
            "no partition 1",
        ),
        ("old", body("int", "int"), 42205, "incompatible"),
    ] {
        assert_refused(
            &post(&lab, &format!("/topics/{path}"), avro, &body),
            code,
            advice,
        );
        assert!(!has_traces(), "{path} {body}: {:?}", listed());
    }
    let accepted = post(
        &lab,
        "/topics/fresh/partitions/1",
        avro,
        &body("int", "int"),
    );
    assert_eq!(accepted.1["offsets"][0]["partition"], 1);
    assert!(has_traces());
}

#[test]
fn a_bom_is_accepted_and_a_mistaken_request_gets_advice_that_fits() {
    let lab = Lab::start();
    let json = "Content-Type: application/vnd.kafka.json.v2+json\r\n";
    let foreign = "Host: localhost\r\nOrigin: http://other.example\r\n";
    let body = "\u{feff}{\"records\":[{\"value\":1}]}";
    let cases = [
        ("/topics/t", json, 200, "offsets"),
        ("/topics/t", "", 200, "offset"),
        ("/topic/t", "", 404, "/topics/NAME"),
        ("//topics/t", "", 404, "/topics/NAME"),
        ("/metrics", "", 405, "GET"),
        ("/topics/t", foreign, 403, "other.example"),
    ];
    let wrong = cases
        .into_iter()
        .filter_map(|(path, headers, expected, advice)| {
            let (status, answer) =
                status_and_body(&send(http_socket(lab.node(1)), path, headers, body));
            let is_right =
                status == expected && answer.contains(advice) && !answer.contains("console");
            (!is_right).then(|| format!("{path}: {status} {answer}"))
        });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
    assert_eq!(consume(&mut lab.connect(1), "t"), ["1", body]);
}

/// A long number was printed as a string, and was then stored as one.
#[test]
fn a_decoded_json_record_is_encoded_again_with_its_numbers_and_strings() {
    let lab = Lab::start();
    let value = r#"{"amount":90071992547409.93,"text":"90071992547409.93"}"#;
    let header = "Content-Type: application/vnd.kafka.jsonschema.v2+json\r\n";
    let body = format!(r#"{{"value_schema":"{{}}","records":[{{"value":{value}}}]}}"#);
    assert_eq!(post(&lab, "/topics/t", header, &body).0, 200);
    lab.run("topic create copy -p 1", "");
    for (output, input) in [(" --json", " --input json"), ("", "")] {
        let decoded = lab.run(
            &format!("consume t --from-beginning --exit --decode{output}"),
            "",
        );
        lab.run(
            &format!("produce copy --value-schema t-value{input}"),
            &decoded,
        );
    }
    let stored = format!("\0\0\0\0\x01{value}");
    assert_eq!(
        consume(&mut lab.connect(1), "copy"),
        [stored.clone(), stored]
    );
}

/// One counter served all topics, so each of two topics used every second partition.
#[test]
fn records_without_a_key_reach_all_partitions_of_each_topic() {
    let lab = Lab::with(&["num.partitions=2"]);
    for _ in 0..40 {
        for path in ["/topics/orders", "/topics/audit"] {
            assert_eq!(post(&lab, path, "", "v").0, 200);
        }
    }
    let mut partitions = printed(&lab, "orders", "%p");
    partitions.dedup();
    assert_eq!(partitions, ["0", "1"]);
}

/// The quota was checked for each batch, so half of a request was dropped with status 200.
#[test]
fn a_quota_refuses_a_request_whole_or_not_at_all() {
    let lab = Lab::start();
    lab.run("topic create t -p 1 -c max.message.bytes=100000", "");
    lab.run("quota set default-user --produce 1KB", "");
    let chunk = json!({"records": vec![json!({"value": "x".repeat(60_000)}); 5]});
    assert_eq!(rest(&lab, "t", "json", &chunk).0, 200);
    assert_refused(&rest(&lab, "t", "json", &chunk), 429, "producer_byte_rate");
    assert_eq!(printed(&lab, "t", "%o").len(), 5);
}

/// SIGTERM closed the connection, so the sender could not know whether its records were written.
#[test]
fn a_stopping_node_finishes_its_requests_and_refuses_new_ones() {
    let mut lab = Lab::start();
    lab.run("topic create t -p 1", "");
    let mut socket = http_socket(lab.node(1));
    let address = socket.peer_addr().unwrap();
    let head = "POST /topics/t HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    assert!(round_trip(&mut socket, head).unwrap().contains(" 100 "));
    let sender = std::thread::spawn(move || {
        let another = || {
            parsed(&send(
                TcpStream::connect(address).unwrap(),
                "/topics/other",
                "",
                "v",
            ))
        };
        assert_refused(&until_answer(another, |it| it.0 != 200), 50302, "stopping");
        parsed(&round_trip(&mut socket, "v").unwrap())
    });
    lab.stop_and_restart(1);
    assert_eq!(sender.join().unwrap().0, 200);
    assert_eq!(printed(&lab, "t", "%v"), ["v"]);
}

/// More than 10 000 records got 413, and gzip got 415.
#[test]
fn a_log_shippers_compressed_chunk_is_stored() {
    let lab = Lab::start();
    let chunk = json!({"records": vec![json!({"value": "line"}); 16_000]}).to_string();
    let mut body = Vec::new();
    let mut encoder = flate2::read::GzEncoder::new(chunk.as_bytes(), flate2::Compression::fast());
    encoder.read_to_end(&mut body).unwrap();
    let head = format!(
        "POST /topics/t HTTP/1.1\r\nContent-Type: application/vnd.kafka.json.v2+json\r\nContent-Encoding: gzip\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    let mut socket = http_socket(lab.node(1));
    socket
        .write_all(&[head.as_bytes(), &body].concat())
        .unwrap();
    assert_eq!(parsed(&round_trip(&mut socket, "").unwrap()).0, 200);
    assert_eq!(printed(&lab, "t", "%v"), vec![r#""line""#; 16_000]);
}

/// An address that the operator had shut out could still write.
#[test]
fn the_limits_of_the_kafka_port_on_sizes_and_addresses_apply() {
    let lab = Lab::with(&["socket.request.max.bytes=2000000"]);
    assert_refused(
        &post(&lab, "/topics/t", "", &"v".repeat(2_000_001)),
        413,
        "2000000",
    );
    lab.try_run(
        "broker config set max.connections.per.ip.overrides=127.0.0.1:0",
        "",
    );
    let refusal = until_answer(|| post(&lab, "/topics/t", "", "v"), |it| it.0 != 200);
    assert_refused(&refusal, 40301, "max.connections.per.ip");
}

/// Both got status 200, and lost their attributes or their body.
#[test]
fn a_cloud_event_keeps_its_attributes_and_a_body_needs_a_length() {
    let lab = Lab::start();
    let event = "Ce-Specversion: 1.0\r\nCe-Type: order%20paid\r\nContent-Type: text/plain\r\nCookie: private\r\n";
    assert_eq!(post(&lab, "/topics/t", event, "v").0, 200);
    let unmeasured = exchange(http_socket(lab.node(1)), "POST /topics/t HTTP/1.1", "v");
    assert_refused(&parsed(&unmeasured), 411, "Content-Length");
    assert_eq!(
        printed(&lab, "t", "%h"),
        ["ce_specversion=1.0,ce_type=order paid,content-type=text/plain"]
    );
}
