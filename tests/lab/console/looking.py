"""Each view that only shows, compared with the command line and with what the clients did."""

import time

from lab.console.browser import NONE, Tab, number, same, size, until
from lab.console.shop import CLICKS_A_SECOND, COMMITTED, ORDERS, add_topics, await_health, cli, moment, producer
from lab.monitoring import Lab
from lab.proof import check

#: A value with a unit has its exact number beneath it.
EXACT_VALUES = "(rows) => rows.map(({ cells }) => [cells[0].firstChild.textContent, cells[1].lastChild.textContent])"


def is_click_rate(text: str) -> bool:
    return 0.7 < number(text) / CLICKS_A_SECOND < 1.3


def overview(tab: Tab, lab: Lab) -> None:
    tab.open("overview")
    tab.says("Healthy.")
    status = cli(lab, "cluster", "status")
    same("the cluster", lambda: tab.facts("Brokers", "Controller", "Topics", "Partitions"),
         ("3 of 3", str(status["controller"]), f"{status['topics']:,}", f"{status['partitions']:,}"))
    same("the group that is furthest behind", lambda: tab.rows("Group", "Lag", "Slowest partition")[:1], [("billing", "70", "orders-1")])
    until("the busiest topic", lambda: tab.rows("Topic", "Messages/s"), lambda rows: rows and rows[0][0] == "clicks" and is_click_rate(rows[0][1]))
    tab.inspect("overview")


def topics(tab: Tab, lab: Lab) -> None:
    names = [one["name"] for one in cli(lab, "topic", "list", "--internal")["topics"]]
    tab.open("topics")
    until("the rate of clicks", lambda: dict(tab.rows("Topic", "Messages/s")).get("clicks", NONE), is_click_rate)
    check(len(tab.rows("Topic")) == min(100, len(names)), "not a page of topics")
    tab.inspect("topics")
    tab.says(f"100 of {len(names):,}")
    tab.click("Show more")
    check(len(tab.rows("Topic")) == min(300, len(names)), "no more topics are shown")
    tab.click("Messages/s")
    same("the first by rate", lambda: tab.rows("Topic")[0], ("clicks",))
    tab.filter(max(names))
    same("the last topic", lambda: tab.rows("Topic"), [(max(names),)])
    tab.filter("ORDERS")
    stored = sum(one["bytes"] for one in cli(lab, "topic", "describe", "orders")["topics"][0]["partitions"])
    same("orders", lambda: tab.rows("Topic", "Partitions", "Replicas", "Size", "Messages/s"), [("orders", "3", "3", size(stored), "0")])


def topic(tab: Tab, lab: Lab) -> None:
    described = cli(lab, "topic", "describe", "orders")["topics"][0]
    tab.open("topics", "orders", "partitions")
    same("partitions", lambda: tab.rows("Partition", "Leader", "Replicas", "In sync", "Start offset", "End offset", "Size"),
         [(str(one["partition"]), str(one["leader"]), ", ".join(map(str, one["replicas"])), "all", "0", "100", size(one["bytes"]))
          for one in described["partitions"]])
    same("messages", lambda: tab.facts("Messages"), ("300",))
    tab.inspect("topic-partitions")
    tab.click("Settings")
    exact = until("settings", lambda: dict(tab.page.locator(".settings tbody tr").evaluate_all(EXACT_VALUES)))
    told = {one["key"]: one["value"] or "Empty" for one in described["configs"]}
    check(exact.items() <= told.items() and len(exact) > 25, f"the settings are {exact}")
    sources = dict(tab.rows("Setting", "Source"))
    sources = {key: sources[key] for key in ("retention.ms", "segment.ms", "cleanup.policy")}
    check(list(sources.values()) == ["This topic", "Startup", "Default"], f"settings come from {sources}")
    tab.inspect("topic-settings")
    tab.click("Consumers")
    same("consumers", lambda: sorted(tab.rows("Group", "Partition", "Lag")), [("billing", str(at), str(100 - offset)) for at, offset in enumerate(COMMITTED)])
    tab.inspect("topic-consumers")
    tab.click("Producers")
    wanted = [(str(one["partition"]), str(one["producer_id"])) for one in cli(lab, "producer", "list", "orders")["producers"]]
    check(len(wanted) == 3, f"the producers are {wanted}")
    same("producers", lambda: tab.rows("Partition", "Producer id"), wanted)
    tab.inspect("topic-producers")


def groups(tab: Tab, lab: Lab) -> None:
    tab.open("groups")
    same("groups", lambda: tab.rows("Group", "State", "Members"), [("billing", "Empty", "0"), ("analytics", "Stable", "1")])
    until("the rate of analytics", lambda: tab.rows("Messages/s")[1][0], is_click_rate)
    tab.inspect("groups")
    tab.click("billing")
    described = cli(lab, "group", "describe", "billing")["groups"][0]
    same("billing", lambda: tab.facts("State", "Lag", "Members", "Coordinator"), ("Empty", "70", "0", str(described["coordinator"]["id"])))
    same("its offsets", lambda: tab.rows("Partition", "Committed", "End offset", "Lag"),
         [(str(at), str(offset), "100", str(100 - offset)) for at, offset in enumerate(COMMITTED)])
    same("since when", lambda: [text[-5:] for text, in tab.rows("Behind since")], [NONE, *(moment(ORDERS[at].seconds)[11:16] for at in (121, 272))])
    tab.says("Peak: 70")
    tab.inspect("group-behind")
    tab.open("groups", "analytics")
    member = cli(lab, "group", "describe", "analytics")["groups"][0]["members"][0]
    same("members", lambda: tab.rows("Client id", "Partitions", "Member id"), [("dashboard", "clicks: 0, 1, 2", member["member_id"])])
    tab.says("Peak: ")
    tab.inspect("group")


def transactions(tab: Tab, lab: Lab) -> None:
    writer = producer(lab, "checkout", transactional_id="checkout-1", transaction_timeout_ms=600_000)
    writer.init_transactions(30)
    writer.begin_transaction()
    writer.produce("payments", "not committed", partition=2)
    writer.flush(30)
    told = cli(lab, "txn", "describe", "checkout-1")
    tab.open("transactions")
    same("transactions", lambda: tab.rows("Transactional id", "State", "Producer id"), [("checkout-1", "Ongoing", str(told["producer_id"]))])
    tab.click("Scan")
    tab.says("No transaction hangs")
    tab.inspect("transactions")
    tab.open("topics", "payments")
    check([line[3] for line in tab.search()] == ["transaction open not committed"], "the open transaction's record is not listed and marked")
    check(not tab.search(isolation="read_committed"), "the open transaction's record is listed as committed")
    tab.open("transactions", "checkout-1")
    same("the transaction", lambda: tab.facts("State", "Timeout", "Started"), ("Ongoing", "10 min", moment(told["started_at_ms"] // 1000)))
    same("its partitions", lambda: tab.rows("Topic", "Partitions"), [("payments", "2")])
    tab.inspect("transaction")
    tab.click("Abort")
    tab.submit("Abort")
    same("after the abort", lambda: (*tab.facts("State"), cli(lab, "txn", "describe", "checkout-1")["state"]), ("Empty", "Empty"))
    check(all(one["start_offset"] is None for one in cli(lab, "producer", "list", "payments")["producers"]), "it is still open in the partition")


def brokers(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create archive -p 1 -r 1")
    lab.ottla("bench produce archive -n 30000 --content random")
    lab.ottla("topic alter archive --replication-factor 2 --throttle 512KiB")
    tab.open("brokers")
    same("brokers", lambda: tab.rows("Broker", "State", "Address", "Leaders", "Replicas"), lambda: [
        (f"Broker {one['id']}{' controller' * one['controller']}", "live", f"{one['host']}:{one['port']}", f"{one['leaders']:,}", f"{one['replicas']:,}")
        for one in cli(lab, "broker", "list")["brokers"]])
    same("disks", lambda: tab.rows("Broker", "Directory"), [(str(node.number), str(node.data)) for node in lab.cluster.nodes])
    same("the quorum's leader", lambda: [node for node, role in tab.rows("Node", "Role") if role == "leader"], [str(lab.cluster.controller())])
    move, = cli(lab, "reassign", "status")["moves"]
    same("the move", lambda: tab.rows("Topic", "Moves"), [("archive", f"to {move['adding'][0]}")])
    tab.says("Throttled to 512.0 KiB per second.")
    first = number(tab.rows("Progress")[0][0])
    later = until("progress", lambda: number(tab.rows("Progress")[0][0]), lambda share: share > first)
    move, = cli(lab, "reassign", "status")["moves"]
    check(0 <= 100 * move["copied_bytes"] / move["total_bytes"] - later < 15, f"{later} % are shown of {move}")
    tab.inspect("brokers")
    tab.click("Broker 2")
    same("broker 2", lambda: tab.facts("State", "Leaders"), lambda: ("live", f"{cli(lab, 'broker', 'describe', 2)['leaders']:,}"))
    tab.inspect("broker")
    lab.ottla("reassign cancel --all")
    # Its only replica may be on a node that a later step kills.
    lab.ottla("topic delete archive --yes")
    await_health(lab)


def clients(tab: Tab, lab: Lab) -> None:
    tab.open("clients")
    until("clients that send and receive", lambda: {name: (number(sent), number(got)) for name, sent, got in tab.rows("Client id", "In/s", "Out/s")},
          lambda found: all(min(found.get(name, (0,))) > 0 for name in ("web-shop", "dashboard")))

    def pushed() -> set[str]:
        return {metric["name"] for one in cli(lab, "top", "client-metrics")["client_metrics"] if one["client_id"] == "web-shop" for metric in one["metrics"]}
    until("metrics of web-shop", pushed)
    same("pushed metrics", lambda: {metric.split()[0] for name, metric in tab.rows("Client id", "Metric") if name == "web-shop"}, pushed)
    tab.inspect("clients")


def many_topics(tab: Tab, lab: Lab, count: int) -> None:
    add_topics(lab, count)
    tab.open("access")
    began = time.monotonic()
    tab.click("Topics")
    until("names", lambda: tab.rows("Topic"))
    named = time.monotonic()
    until("sizes", lambda: tab.rows("Size")[0][0] != NONE)
    measured = time.monotonic()
    tab.filter(f"tenant-{count - 1:05}")
    same("the last topic", lambda: tab.rows("Topic"), [(f"tenant-{count - 1:05}",)])
    print(f"{count} topics: names after {named - began:.2f} s, sizes and rates after {measured - began:.2f} s; "
          f"filtering takes {time.monotonic() - measured:.2f} s", flush=True)
    check(measured - began < 3, "that is not quick")
