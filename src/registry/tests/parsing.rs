//! The machine parses and compares nothing itself. It used to, so one large check delayed every
//! other call.

use std::sync::Arc;

use serde_json::{Value, json};

use super::log::foreign;
use super::matching::{avro, part, referring_user, user};
use super::{World, primitive};
use crate::{Call, Request};

/// Does all the work of a call, and returns the bytes of each round.
fn rounds(world: &mut World, ask: usize) -> Vec<usize> {
    let mut bytes = Vec::new();
    while world.working.contains_key(&ask) {
        bytes.push(world.work(ask));
    }
    bytes
}

#[test]
fn only_a_call_that_may_take_long_has_work_and_no_other_call_waits_for_it() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    let proto = json!({ "schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message M {}" });
    assert_eq!(world.register("p", &proto), 2);
    world.holds_work = true;
    for (line, body, has_work) in [
        (
            "POST /compatibility/subjects/a/versions",
            primitive("long"),
            true,
        ),
        ("POST /subjects/a/versions", primitive("long"), true),
        ("POST /subjects/p", proto, true),
        ("GET /schemas/ids/2?format=serialized", Value::Null, true),
        (
            "GET /subjects/p/versions/1?format=serialized",
            Value::Null,
            true,
        ),
        ("GET /schemas/ids/2/valid", Value::Null, true),
        ("GET /schemas/ids/2/valid?subject=p", Value::Null, false),
        ("GET /schemas/ids/2", Value::Null, false),
        ("GET /subjects/p/versions/latest", Value::Null, false),
        ("POST /subjects/a", primitive("int"), false),
        ("POST /subjects/a/versions", primitive("int"), false),
        ("PUT /config/p", json!({ "compatibility": "FULL" }), false),
    ] {
        let ask = world.begin(line, &body);
        world.commit();
        assert_eq!(world.working.contains_key(&ask), has_work, "{line}");
        assert_eq!(world.reply(ask).is_null(), has_work, "{line}");
        assert!(!has_work || world.calls[&ask].may_take_long(), "{line}");
    }
}

#[test]
fn a_registration_is_decided_on_the_state_after_its_check() {
    for (line, body, code) in [
        ("POST /subjects/a/versions", primitive("double"), 409),
        ("PUT /config/a", json!({ "compatibility": "FULL" }), 409),
        ("PUT /mode/a", json!({ "mode": "READONLY" }), 42205),
    ] {
        let mut world = World::new();
        world.register("a", &primitive("int"));
        world.holds_work = true;
        let slow = world.begin("POST /subjects/a/versions", &primitive("long"));
        // It has been parsed and is no known version, so only the comparison is left.
        world.work(slow);
        world.work(slow);
        let other = world.begin(line, &body);
        rounds(&mut world, other);
        world.commit();
        rounds(&mut world, slow);
        assert_eq!(world.reply(slow)["error_code"], code, "{line}");
    }
}

#[test]
fn a_check_is_repeated_if_a_reference_is_registered_anew_meanwhile() {
    let mut world = World::new();
    world.register("part", &avro(&part(&json!("long"))));
    world.register("a", &user(&part(&json!("int"))));
    world.holds_work = true;
    let slow = world.begin("POST /subjects/a/versions", &referring_user());
    world.work(slow);
    let comparison = world.working.remove(&slow).unwrap();
    world.holds_work = false;
    world.delete("/subjects/part");
    world.delete("/subjects/part?permanent=true");
    world.register("part", &avro(&part(&json!("string"))));
    world.working.insert(slow, comparison);
    world.commit();
    assert_eq!(world.reply(slow)["error_code"], 409);
}

#[test]
fn two_registrations_of_one_schema_that_are_checked_together_make_one_version() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    world.holds_work = true;
    let asks = [(); 2].map(|()| world.begin("POST /subjects/a/versions", &primitive("long")));
    for ask in asks {
        rounds(&mut world, ask);
    }
    world.commit();
    assert_eq!(asks.map(|it| world.reply(it)["id"].clone()), [2, 2]);
    assert_eq!(world.get("/subjects/a/versions"), json!([1, 2]));
}

#[test]
fn each_version_is_parsed_once_and_a_check_ends_at_the_first_conflict() {
    let log = vec![
        foreign("a", 1, 1, r#""int""#),
        foreign("a", 2, 2, r#""bytes""#),
        foreign("a", 3, 3, r#""long""#),
    ];
    let mut world = World::loading(log, 0);
    world.call(
        "PUT /config",
        &json!({ "compatibility": "BACKWARD_TRANSITIVE" }),
    );
    world.holds_work = true;
    let mut bytes_of = |line: &str, name: &str| {
        let ask = world.begin(line, &primitive(name));
        rounds(&mut world, ask)
    };
    assert_eq!(bytes_of("POST /subjects/a", "double"), [8, 6 + 7 + 5]);
    assert_eq!(bytes_of("POST /subjects/a", "double"), [0]);
    assert_eq!(bytes_of("POST /subjects/a", "float"), [7]);
    assert_eq!(
        bytes_of("POST /compatibility/subjects/a/versions", "double"),
        [0, (8 + 6) + (8 + 7)]
    );
}

#[test]
fn a_call_that_does_not_defer_its_work_is_answered_at_once() {
    let body = primitive("odd").to_string();
    let call = Call::parse("POST", "/subjects/a/versions", body.as_bytes());
    let request = Request {
        call: Arc::new(call.unwrap()),
        sees: Box::new(|_| true),
    };
    assert_eq!(request.answer_without_topic(None).unwrap().status, 422);
}
