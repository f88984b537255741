"""The views of tiered storage and backups, compared with the command line."""

import json

from lab.console.browser import Tab, same, size
from lab.monitoring import Lab


def storage(tab: Tab, lab: Lab) -> None:
    stored = size(lab.tiered_topic("archive"))
    tab.open("topics", "archive", "partitions")
    same("tiers", lambda: tab.rows("Remote size", "Local from offset", "Uploaded below offset"), [(stored, "3", "3")])
    same("sizes", lambda: tab.facts("Size", "On disk", "In the object store"), (stored, "0 B", stored))
    tab.inspect("tiers")
    tab.open("topics")
    tab.filter("archive")
    same("the list", lambda: tab.rows("Topic", "Size"), [("archive tiered", stored)])
    backup = json.loads(lab.ottla("backup now --json"))
    tab.open("storage")
    same("figures", lambda: tab.facts("Tiered records", "Backups", "Size"), (stored, "1", size(backup["bytes"])))
    same("brokers", lambda: tab.rows("Waiting"), [("0 B",)] * 3)
    tab.inspect("storage")
    with lab.store_outage():
        lab.ottla("produce archive", "waits")
        tab.says(f"broker {lab.leader('archive').number}: ", "[role=alert]")
        tab.open("overview")
        tab.says("Healthy, with warnings.")
        tab.says("store-unavailable")
    lab.ottla("topic delete archive --yes")
