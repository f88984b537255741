"""Changes that are made in the console, and checked on the command line."""

import json

from lab.console.browser import Tab, same, until
from lab.console.shop import COMMITTED, ORDERS, cli, moment
from lab.monitoring import Lab
from lab.proof import check


def topic_life(tab: Tab, lab: Lab) -> None:
    def state() -> tuple[int, int, dict[str, str]]:
        told = cli(lab, "topic", "describe", "returns")["topics"][0]
        own = {one["key"]: one["value"] for one in told["configs"] if one["source"] == "DYNAMIC_TOPIC_CONFIG"}
        return len(told["partitions"]), len(told["partitions"][0]["replicas"]), own

    tab.open("topics")
    tab.click("Create topic")
    tab.fill(name="orders", partitions=2, replicas=3, config="retention.ms=1 hour\ncleanup.policy=compact,delete")
    tab.click("Create")
    tab.says("exists", "dialog [role=alert]")
    tab.inspect("dialog-create", trouble="exists")
    tab.submit("Create", name="returns")
    tab.says("This topic has no messages.")
    same("the new topic", state, (2, 3, {"retention.ms": "3600000", "cleanup.policy": "compact,delete"}))
    produce(tab, lab)
    tab.click("Settings")
    tab.edit("cleanup.policy")
    tab.submit("Save", value="delete,compact")
    tab.edit("retention.ms", "Reset")
    tab.submit("Reset")
    tab.click("Partitions")
    tab.click("Add partitions")
    tab.submit("Add", count=4)
    same("the altered topic", state, (4, 3, {"cleanup.policy": "delete,compact"}))
    same("its partitions", lambda: len(tab.rows("Leader")), 4)
    tab.click("Delete")
    tab.fill(name="orders")
    tab.click("Delete")
    tab.says("That is not this topic's name.")
    tab.submit("Delete", name="returns")
    tab.says("Topics", "h1")
    same("the deleted topic", lambda: cli(lab, "topic", "list", "returns")["topics"], [])


def produce(tab: Tab, lab: Lab) -> None:
    tab.click("Produce")
    for offset, (encoding, value) in enumerate((("text", '{"why": "too\ncold"}'), ("hex", "ff 00"), ("null", ""))):
        tab.fill(key="r1", value=value, encoding=encoding, headers="by=a=b\nflag", partition=1)
        tab.click("Send")
        tab.says(f"Written to partition 1 at offset {offset}.")
    tab.inspect("dialog-produce")
    tab.click("Close")
    same("the new messages", lambda: [line[3] for line in tab.messages()], ["null", "ff 00", '{"why": "too\ncold"}'])
    read = [json.loads(line) for line in lab.ottla("consume returns --from-beginning --exit --json").splitlines()]
    check([one.get("value_base64", one["value"]) for one in read] == ['{"why": "too\ncold"}', "/wA=", None], f"the topic has {read}")
    headers = [{"key": "by", "value": "a=b"}, {"key": "flag", "value": None}]
    check(all(one["key"] == "r1" and one["headers"] == headers and one["timestamp"] > ORDERS[-1].seconds * 1000 for one in read), f"the topic has {read}")


def offsets(tab: Tab, lab: Lab) -> None:
    def committed() -> tuple[int, ...]:
        return tuple(one["committed_offset"] for one in cli(lab, "group", "describe", "billing")["groups"][0]["partitions"])

    def preview(wanted: list[tuple[str, ...]], **fields: object) -> None:
        before = committed()
        tab.fill(**fields)
        tab.click("Preview")
        same(f"the preview of {fields}", lambda: tab.rows("Partition", "Before", "After", "Effect"), wanted)
        check(committed() == before, "a preview has moved the offsets")

    def apply() -> None:
        tab.click("Apply")
        tab.says("The offsets are changed.", "dialog")
        tab.submit("Close")

    check(committed() == COMMITTED, f"billing is at {committed()}")
    tab.open("groups", "billing")
    until("its partitions", lambda: tab.rows("Committed"))
    tab.click("Edit offsets")
    preview([("orders-0", "100", "100", "none"), ("orders-1", "40", "100", "skips 60"), ("orders-2", "90", "100", "skips 10")], goal="to-latest")
    preview([("orders-0", "100", "51", "rereads 49"), ("orders-1", "40", "50", "skips 10"), ("orders-2", "90", "50", "rereads 40")],
            goal="to-datetime", time=moment(ORDERS[151].seconds).replace(" ", "T")[:16])
    tab.inspect("dialog-offsets")
    apply()
    same("the offsets", committed, (51, 50, 50))
    tab.click("Edit offsets")
    preview([("orders-2", "50", "45", "rereads 5")], topic="orders", partitions="2", goal="shift-by", number=-5)
    apply()
    same("the offsets", committed, (51, 50, 45))
    same("the lag", lambda: tab.facts("Lag"), ("154",))
    tab.click("Delete")
    tab.submit("Delete")
    same("the groups", lambda: tab.rows("Group"), [("analytics",)])
    check("billing" not in lab.ottla("group list"), "the group is still there")
    tab.click("analytics")
    tab.click("Edit offsets")
    tab.click("Preview")
    tab.says("member", "dialog [role=alert]")


def access(tab: Tab, lab: Lab) -> None:
    def listed(noun: str, *fields: str) -> list[tuple[object, ...]]:
        return sorted((tuple(one[field] for field in fields) for one in cli(lab, noun, "list")[f"{noun}s"]), key=str)

    tab.open("access")
    tab.click("Create user")
    tab.submit("Create", name="reader", password="first password")
    same("users", lambda: (tab.rows("User"), listed("user", "name")), ([("reader",)],) * 2)
    tab.inspect("users")
    tab.click("Delete", row="reader")
    tab.submit("Delete")
    same("users", lambda: (tab.rows("User"), listed("user", "name")), ([], []))

    tab.click("ACLs")
    for fields in ({"operation": "read", "name": "ord", "pattern": "prefixed"}, {"operation": "describe-configs", "resource": "cluster"},
                   {"permission": "deny", "operation": "write", "resource": "transactional-id", "name": "*", "host": "10.0.9.0/24"}):
        tab.click("Add ACL")
        tab.submit("Add", user="reader", **fields)
    same("ACLs", lambda: listed("acl", "permission", "operation", "resource_type", "name", "host"), [
        ("Allow", "DescribeConfigs", "Cluster", "kafka-cluster", "*"), ("Allow", "Read", "Topic", "ord", "*"), ("Deny", "Write", "TransactionalId", "*", "10.0.9.0/24")])
    same("ACLs", lambda: sorted(tab.rows("Operation", "Resource")),
         [("Allow DescribeConfigs", "Cluster kafka-cluster"), ("Allow Read", "Topic ord (prefix)"), ("Deny Write", "TransactionalId *")])
    tab.inspect("acls")
    tab.click("Check")
    for name, verdict in ("orders", "allowed"), ("clicks", "denied"):
        tab.fill(user="reader", name=name)
        tab.click("Check")
        tab.says(verdict, "dialog .badge")
    tab.click("Close")
    for left in 2, 1, 0:
        tab.click("Remove")
        tab.submit("Remove")
        same("ACLs", lambda: (len(tab.rows("Resource")), len(listed("acl", "name"))), (left, left))

    tab.click("Quotas")
    for fields in {"name": "reader", "value": "5MB"}, {"kind": "client-id", "limit": "request-percentage", "value": "900"}:
        tab.click("Set quota")
        tab.submit("Set", **fields)
    same("quotas", lambda: listed("quota", "entity", "key", "value"),
         [({"client-id": None}, "request_percentage", 900), ({"user": "reader"}, "producer_byte_rate", 5 << 20)])
    same("quotas", lambda: sorted(tab.rows("For", "Limit")), [("default-client-id", "900"), ("user:reader", "5.0 MiB/s")])
    tab.inspect("quotas")
    for left in 1, 0:
        tab.click("Remove")
        tab.submit("Remove")
        same("quotas", lambda: (len(tab.rows("Limit")), len(listed("quota", "key"))), (left, left))
