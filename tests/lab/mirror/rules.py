"""Random changes of ACLs, quotas and settings, with a model of what was set last."""

import itertools
import random
from collections import Counter
from typing import Any

from lab.mirror.shop import GROUP, PARTITIONS, QUEUE
from lab.mirror.site import Site

#: The permission, principal, operation, resource type, pattern type and name, as `acl list` prints them.
Acl = tuple[str, ...]
ACL_FIELDS = ("permission", "principal", "operation", "resource_type", "pattern_type", "name")
USERS = ("ann", "bob", "eve")
RIGHTS = [("Write", "Topic", "Literal", "payments"), ("Write", "Topic", "Prefixed", "pro"), ("Read", "Topic", "Literal", "*"),
          ("Read", "Topic", "Literal", "archive"), ("Read", "Topic", "Prefixed", "campaign-"), ("Read", "Group", "Literal", GROUP)]
#: These are never revoked, because a mirror copies a new Deny of Write only if it limits an Allow.
STANDING = [("Allow", f"User:{user}", "Write", "Topic", "Prefixed", "p") for user in USERS]
QUOTAS = {"producer_byte_rate": "--produce", "consumer_byte_rate": "--consume"}
#: The settings that change, with values that do not affect the load.
TOPIC_SETTINGS = {"retention.ms": range(10**9, 2 * 10**9), "max.message.bytes": range(2 * 10**6, 3 * 10**6)}
GROUP_SETTINGS = {(QUEUE, "share.delivery.count.limit"): range(6, 11), (QUEUE, "share.record.lock.duration.ms"): range(15_000, 20_000),
                  (QUEUE, "share.partition.max.record.locks"): range(2001, 4000), (GROUP, "consumer.session.timeout.ms"): range(46_000, 60_000)}


def overrides(settings: list[Any]) -> dict[str, str]:
    return {one["key"]: one["value"] for one in settings if one["source"] in ("DYNAMIC_TOPIC_CONFIG", "DYNAMIC_GROUP_CONFIG")}


def facts(acls: set[Acl], quotas: dict[tuple[str, str], int], topics: dict[str, dict[str, str]], groups: dict[str, dict[str, str]]) -> set[str]:
    return {*(" ".join(acl) for acl in acls), *(f"quota {user} {key}={rate}" for (user, key), rate in quotas.items()),
            *(f"topic {topic}" for topic in topics),
            *(f"{owner} {key}={value}" for owner, settings in (topics | groups).items() for key, value in settings.items())}


class Rules:
    def __init__(self, chance: random.Random, counts: Counter[str]) -> None:
        self.chance, self.counts = chance, counts
        self.acls: set[Acl] = set()
        #: The ACLs that `remove` leaves alone.
        self.standing = set(STANDING)
        self.quotas: dict[tuple[str, str], int] = {}
        #: The overrides of each topic and group.
        self.topics: dict[str, dict[str, str]] = {}
        self.groups: dict[str, dict[str, str]] = {GROUP: {}, QUEUE: {}}

    def create_topic(self, site: Site, topic: str, settings: list[str], replicas: int = 3) -> None:
        site.run("topic", "create", topic, "-p", PARTITIONS, "-r", replicas, *(f"--config={pair}" for pair in settings))
        self.topics[topic] = dict(pair.split("=") for pair in settings)

    def configure_group(self, site: Site, group: str, key: str, value: object) -> None:
        site.run("group", "config", "set", group, f"{key}={value}")
        self.groups[group][key] = str(value)

    def toggle(self, site: Site, acl: Acl) -> None:
        permission, principal, operation, kind, pattern, name = acl
        resource = {"Cluster": "--cluster", "TransactionalId": f"--transactional-id={name}"}.get(kind, f"--{kind.lower()}={name}")
        site.run("acl", *(["remove", "--yes"] if acl in self.acls else ["add"]), f"--{permission.lower()}={principal}",
                 f"--operation={operation.lower()}", resource, *(["--prefixed"] if pattern == "Prefixed" else []))
        self.acls ^= {acl}

    def add(self, site: Site) -> None:
        """Adds an Allow and a Deny, and sets a quota, a topic setting and a group setting. There are few of each, so removed ones return."""
        choice = self.chance.choice
        for permission in ("Allow", "Deny"):
            acls = [(permission, f"User:{user}", *right) for user, right in itertools.product(USERS, RIGHTS)]
            self.toggle(site, choice([acl for acl in acls if acl not in self.acls]))
        user, key, rate = choice(USERS), choice(list(QUOTAS)), self.chance.randrange(10**6, 10**7)
        site.run("quota", "set", f"user:{user}", QUOTAS[key], rate)
        self.quotas[user, key] = rate
        topic, key = choice(list(self.topics)), choice(list(TOPIC_SETTINGS))
        self.topics[topic][key] = str(choice(TOPIC_SETTINGS[key]))
        site.run("topic", "alter", topic, "--set", f"{key}={self.topics[topic][key]}")
        group, key = choice(list(GROUP_SETTINGS))
        self.configure_group(site, group, key, choice(GROUP_SETTINGS[group, key]))

    def remove(self, site: Site) -> None:
        """Removes one of each kind that `add` sets."""
        choice = self.chance.choice
        for permission in ("Allow", "Deny"):
            self.toggle(site, choice(sorted(acl for acl in self.acls if acl[0] == permission and acl not in self.standing)))
            self.counts["revoked ACLs"] += 1
        user, key = choice(list(self.quotas))
        site.run("quota", "set", f"user:{user}", QUOTAS[key], "off")
        del self.quotas[user, key]
        if changed := [(topic, key) for topic, settings in self.topics.items() for key in settings if key in TOPIC_SETTINGS]:
            topic, key = choice(changed)
            site.run("topic", "alter", topic, "--delete", key)
            del self.topics[topic][key]
            self.counts["removed topic settings"] += 1
        group, key = choice([(group, key) for group, key in GROUP_SETTINGS if key in self.groups[group]])
        site.run("group", "config", "unset", group, key)
        del self.groups[group][key]

    def differences(self, site: Site) -> list[str]:
        found = facts({tuple(one[name] for name in ACL_FIELDS) for one in site.json("acl", "list")["acls"]},
                      {(one["entity"]["user"], one["key"]): int(one["value"]) for one in site.json("quota", "list")["quotas"]},
                      {one["name"]: overrides(one["configs"]) for one in site.json("topic", "describe")["topics"] if not one["internal"]},
                      {group: overrides(site.json("group", "config", "list", group)["settings"]) for group in self.groups})
        due = facts(self.acls, self.quotas, self.topics, self.groups)
        return sorted(f"{'lacks' if fact in due else 'has'} {fact}" for fact in found ^ due)
