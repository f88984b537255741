"""Clients' metrics (KIP-714): subscriptions as configs, and the two APIs of clients. Cases are as in cases.py.

The recorded Kafka has no plugin that receives metrics. It does not advertise the two APIs then, but it answers them, without reading a
payload. Each subscription here is for one instance id, or for nobody.
"""

import base64
import time

from answers.cases import ZERO

CLIENT_METRICS = 16
SET, DELETE, APPEND, SUBTRACT = range(4)
NOBODY = {"match": "client_id=nobody"}
VALUES = {
    "all keys": {"metrics": "a., b.", "interval.ms": "100", **NOBODY},
    "longest interval": {"interval.ms": "3600000", **NOBODY},
    "interval too short": {"interval.ms": "99"},
    "interval too long": {"interval.ms": "3600001"},
    "interval that is no number": {"interval.ms": "soon"},
    "unknown key": {"retention.ms": "1"},
    "a prefix twice": {"metrics": "a.,a.", **NOBODY},
    "an empty prefix": {"metrics": "a.,,b."},
    "unknown selector": {"match": "user=a"},
    "no pattern": {"match": "client_id"},
    "two patterns in one": {"match": "client_id=a=b"},
    "broken pattern": {"match": "client_id=["},
}


def change(name, values, operation=SET):
    """A request of IncrementalAlterConfigs; of AlterConfigs without an operation."""
    how = {} if operation is None else {"configOperation": operation}
    configs = [{"name": key, "value": value, **how} for key, value in values.items()]
    return {"resources": [{"resourceType": CLIENT_METRICS, "resourceName": name, "configs": configs}]}


def subscribe(world, name, values):
    answer = world.ask(44, 1, change(name, values))
    assert answer["response"]["responses"][0]["errorCode"] == 0, answer
    # Kafka's broker learns of it after the answer.
    time.sleep(1)


def instance(number):
    return base64.urlsafe_b64encode((1000 + number).to_bytes(16, "big")).decode().rstrip("=")


def alter_configs(world, v):
    name, operation = f"altered-{world.key}-{v}", SET if world.key == 44 else None
    for label, values in VALUES.items():
        yield f"subscription, {label}", change(name, values, operation)
    yield "subscription, no name", change("", NOBODY, operation)
    if world.key == 44:
        yield "subscription, append", change(name, {"metrics": "c."}, APPEND)
        yield "subscription, subtract", change(name, {"metrics": "a."}, SUBTRACT)
        yield "subscription, append to a number", change(name, {"interval.ms": "1"}, APPEND)
        yield "subscription, delete", change(name, dict.fromkeys(VALUES["all keys"]), DELETE)


def describe_configs(world, v):
    subscribe(world, f"described-{v}", {"metrics": "b., a.", **NOBODY})
    for label, name in ("known", f"described-{v}"), ("unknown", "unknown"), ("no name", ""):
        yield f"subscription, {label}", {"includeSynonyms": True, "resources": [
            {"resourceType": CLIENT_METRICS, "resourceName": name, "configurationKeys": None}]}


def get_subscriptions(world, v):
    def of(*numbers):
        return f"client_instance_id={'|'.join(map(instance, numbers))}"

    subscribe(world, "first", {"metrics": "a.,b.", "interval.ms": "200000", "match": f"{of(1, 2)},client_id=wi.e"})
    subscribe(world, "second", {"metrics": "b.,c.", "interval.ms": "100000", "match": of(1)})
    subscribe(world, "all", {"metrics": "*", "interval.ms": "3600000", "match": f"{of(2, 3)},client_source_address=127.0.0.1"})
    subscribe(world, "part of a name", {"metrics": "*", "match": f"{of(4)},client_id=wir"})
    yield "without an id", {"clientInstanceId": ZERO}
    for number, label in enumerate(["two subscriptions", "some and all", "a long interval", "none matches"], 1):
        yield label, {"clientInstanceId": instance(number)}
    yield "too early", {"clientInstanceId": instance(1)}


def push(world, v):
    def asked(number):
        told = world.ask(71, 0, {"clientInstanceId": instance(number)})["response"]
        return {"clientInstanceId": instance(number), "subscriptionId": told["subscriptionId"]}

    yield "id 0", {"clientInstanceId": ZERO}
    yield "id 1", {"clientInstanceId": ZERO[:-1] + "Q"}
    request = asked(10)
    yield "first", request
    yield "too early", request
    yield "last", {**request, "terminating": True}
    yield "after the last", request
    request = asked(11)
    yield "unknown codec", {**request, "compressionType": 9}
    request = asked(12)
    subscribe(world, "later", {"metrics": "*", "match": f"client_instance_id={instance(12)}"})
    yield "after a change", request
    yield "last, with the new subscription", {**asked(12), "terminating": True}


CASES = {44: alter_configs, 33: alter_configs, 32: describe_configs, 71: get_subscriptions, 72: push}
