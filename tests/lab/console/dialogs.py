"""Every dialog of the console, with the way to it and the state that it needs."""

import base64
import itertools
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from lab import wire
from lab.batch import batch
from lab.binaries import binary
from lab.console.browser import Tab, until
from lab.console.secured import ADMIN_PASSWORD
from lab.console.shop import cli, string
from lab.monitoring import Lab
from lab.proof import check

#: With these settings, a client of a few lines can leave a transaction hanging.
HANGING_TRANSACTIONS = "transaction.partition.verification.enable=false", "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN"
TRANSACTIONAL = 0x10
PRODUCER_IDS = itertools.count(5000)


@dataclass
class Dialog:
    """In every text, `@` stands for a name that is new in each run."""

    title: str
    #: The path of the view, and the button that opens the dialog.
    view: str
    opener: str
    #: The button that sends the form, and then the one that confirms its preview.
    buttons: tuple[str, ...]
    #: The command that acts.
    command: str
    setup: tuple[str, ...] = ()
    fields: dict[str, object] = field(default_factory=dict)
    #: A text in the opener's row.
    row: str | None = None
    #: Further preparation, once the view is open.
    prepare: Callable[[Tab, Lab, str], object] = lambda *_: None
    cleanup: tuple[str, ...] = ()
    #: False if the command changes nothing, so that it may run twice.
    changes: bool = True


def begin_hanging_transaction(lab: Lab, topic: str) -> None:
    """Writes a transactional record that no coordinator knows."""
    leader = cli(lab, "topic", "describe", topic)["topics"][0]["partitions"][0]["leader"]
    client = wire.Client(lab.cluster.node(leader).address)
    login = f"\0admin\0{ADMIN_PASSWORD}".encode()
    for key, version, body in (17, 1, string(b"PLAIN")), (36, 0, struct.pack(">i", len(login)) + login):
        client.send(key, version, body)
        check(client.answer().take("h") == 0, "the login has failed")
    records = base64.b64decode(batch(time=int(time.time() * 1000), producer=next(PRODUCER_IDS), epoch=0, sequence=0, attributes=TRANSACTIONAL))
    client.send(0, 3, string(b"late") + struct.pack(">hi", -1, 10_000) + wire.on(topic, 0) + struct.pack(">i", len(records)) + records)
    check(client.produced()[0] == 0, "the record was refused")
    client.close()


def scan_for_hanging(tab: Tab, lab: Lab, name: str) -> None:
    begin_hanging_transaction(lab, name)
    tab.click("Scan")


def begin_transaction(_: Tab, lab: Lab, name: str) -> None:
    line = [binary(), "produce", name, "--transactional-id", name, "-b", lab.cluster.bootstrap]
    with subprocess.Popen(line, stdin=subprocess.PIPE, text=True) as producer:
        print("open", file=producer.stdin, flush=True)
        until("the transaction", lambda: name in lab.ottla("txn list --state Ongoing"))
        producer.kill()


def filtered(text: str) -> Callable[[Tab, Lab, str], object]:
    return lambda tab, _, name: tab.filter(text.replace("@", name))


def open_first_message(tab: Tab, *_: object) -> None:
    tab.page.locator(".record summary").first.click()


TOPIC = "topic create @ -p 1", "produce @"
GROUP = *TOPIC, "group reset-offsets @ --topic @ --to-earliest --execute"
QUEUE = "queue create @", "produce @", "consume @ --queue @ --reject -n 1"
DELETED = *TOPIC, "topic delete @ --yes"
SCHEMA = ("schema register @ - --format avro",)
USER = ("user create @",)
SCHEDULE = "topic create @.out -p 1", "topic create @ --deliver-to @.out -c schedule.replace=true"
WAITING = *SCHEDULE, "produce @ --key k --at +1h"
PAUSED = *SCHEDULE, "schedule pause @"
REFUSED = *PAUSED, "produce @ --key k", "topic alter @.out --set max.message.bytes=70", "schedule resume @"
#: The standard input of each command of a setup: a record, a schema and a password.
INPUT = '"string"'

DIALOGS = [
    Dialog("create a topic", "topics", "Create topic", ("Create",), "topic create", fields={"name": "@"}),
    Dialog("produce", "topics/@", "Produce", ("Send",), "produce", TOPIC, {"key": "k", "value": "v"}),
    Dialog("send again", "topics/@", "Send again", ("Send",), "produce", TOPIC, {"key": "k"}, prepare=open_first_message),
    Dialog("export", "topics/@", "Export", ("Download",), "find", (*TOPIC, "bench produce @ -n 30"), {"format": "csv"}, changes=False),
    Dialog("paste a schema", "topics/@", "Schema\u2026", ("Use",), "find", TOPIC, {"text": '"int"'}, prepare=lambda tab, *_: tab.unfold_filters(), changes=False),
    Dialog("empty a topic", "topics/@", "Empty", ("Empty",), "topic trim", TOPIC, {"name": "@"}),
    Dialog("delete a topic", "topics/@", "Delete", ("Delete",), "topic delete", TOPIC, {"name": "@"}),
    Dialog("add partitions", "topics/@/partitions", "Add partitions", ("Add",), "topic alter", TOPIC, {"count": 2}),
    Dialog("edit a topic's setting", "topics/@/settings", "Edit", ("Save", "Save anyway"), "topic alter", TOPIC, {"value": "1 ms"}, "Segments whose newest",
           filtered("retention.ms")),
    Dialog("reset a topic's setting", "topics/@/settings", "Reset", ("Reset",), "topic alter", ("topic create @ -c retention.ms=-1",)),
    Dialog("restore a topic", "topics", "Restore", ("Restore",), "topic restore", DELETED, {"name": "@"}, "@"),
    Dialog("purge a topic", "topics", "Purge", ("Purge",), "topic purge", DELETED, row="@"),
    Dialog("register a schema", "schemas", "Register schema", ("Register",), "schema register", fields={"subject": "@", "schema": '"int"'}),
    Dialog("delete a schema", "schemas/@", "Delete", ("Delete", "Delete anyway"), "schema delete", SCHEMA, {"version": ""}),
    Dialog("edit offsets", "groups/@", "Edit offsets", ("Preview", "Apply"), "group import-offsets", GROUP, {"goal": "to-offset", "number": 1}),
    Dialog("delete a group", "groups/@", "Delete", ("Delete",), "group delete", GROUP),
    Dialog("edit a group's setting", "groups/@/settings", "Edit", ("Save",), "group config set", QUEUE, {"value": 3},
           prepare=filtered("share.delivery.count.limit")),
    Dialog("reset a group's setting", "groups/@/settings", "Reset", ("Reset",), "group config unset", QUEUE),
    Dialog("send dead letters back", "groups/@", "Send back", ("Preview", "Send"), "group redrive", QUEUE, {"limit": 5}),
    Dialog("abort a transaction", "transactions/@", "Abort", ("Abort",), "txn abort", TOPIC, prepare=begin_transaction),
    Dialog("abort a hanging transaction", "transactions", "Abort", ("Abort",), "txn abort", TOPIC, row="@", prepare=scan_for_hanging),
    Dialog("reassign", "brokers", "Reassign", ("Preview", "Start"), "reassign apply", TOPIC, {"topics": "@", "replicas": 2}),
    Dialog("cancel all moves", "brokers", "Cancel all", ("Cancel all",), "reassign cancel",
           ("topic create @ -p 1 -r 1", "bench produce @ -n 30000 --content random", "topic alter @ --replication-factor 2 --throttle 10KiB")),
    Dialog("drain a broker", "brokers/3", "Drain", ("Drain",), "broker drain", cleanup=("broker recommission 3",)),
    Dialog("recommission a broker", "brokers/3", "Recommission", ("Recommission",), "broker recommission", ("broker drain 3",)),
    Dialog("edit a broker's setting", "brokers/1/settings", "Edit", ("Save",), "broker config set", fields={"value": "2s"}, prepare=filtered("request.slow.ms"),
           cleanup=("broker config unset request.slow.ms",)),
    Dialog("reset a broker's setting", "brokers/1/settings", "Reset", ("Reset",), "broker config unset", ("broker config set request.slow.ms=3s",),
           prepare=filtered("request.slow.ms")),
    Dialog("create a user", "access", "Create user", ("Create",), "user create", fields={"name": "@", "password": "first"}),
    Dialog("change a password", "access", "Password", ("Change",), "user passwd", USER, {"password": "second"}, "@"),
    Dialog("cancel a record", "schedules/@", "Cancel record", ("Cancel record",), "schedule cancel", WAITING),
    Dialog("cancel by key", "schedules/@", "Cancel by key", ("Look up", "Cancel record"), "schedule cancel", WAITING, {"key": "k"}),
    Dialog("pause a schedule", "schedules/@", "Pause", ("Pause",), "schedule pause", SCHEDULE),
    Dialog("resume a schedule", "schedules/@", "Resume", ("Resume",), "schedule resume", PAUSED),
    Dialog("skip a record", "schedules/@", "Skip", ("Skip",), "schedule skip", REFUSED),
    Dialog("delete a user", "access", "Delete", ("Delete",), "user delete", USER, row="@"),
    Dialog("add a Deny", "access/acls", "Add ACL", ("Add", "Add anyway"), "acl add", ("acl add --allow @ --operation read --topic @",),
           {"permission": "deny", "user": "@", "name": "@"}),
    Dialog("remove an ACL", "access/acls", "Remove", ("Remove",), "acl remove", ("acl add --allow @ --operation read --topic @",), row="@"),
    Dialog("check an ACL", "access/acls", "Check", ("Check",), "acl check", fields={"user": "@", "name": "@"}, changes=False),
    Dialog("set a quota", "access/quotas", "Set quota", ("Set",), "quota set", fields={"name": "@", "value": "5MB"}),
    Dialog("remove a quota", "access/quotas", "Remove", ("Remove",), "quota set", ("quota set user:@ --produce 1MB",), row="@"),
]
