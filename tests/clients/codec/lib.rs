//! The jars of Kafka's clients and of its group and transaction coordinators as the reference of
//! the codec: the schemas that they ship and their classes.
//!
//! Tests only; the proof protocol/codec-matches-kafka finds the jars and sets the variables that
//! they read.
#![cfg(test)]

#[path = "../../../src/wire/tests/wire/dispatch.rs"]
#[allow(dead_code, reason = "shared with the tests of ottla-wire")]
mod dispatch;
mod java;
mod kafka_schema;
#[path = "../../../src/wire/tests/wire/random.rs"]
#[allow(dead_code, reason = "shared with the tests of ottla-wire")]
mod random;
#[path = "../../../src/wire/tests/wire/schema.rs"]
#[allow(dead_code, reason = "shared with the tests of ottla-wire")]
mod schema;
