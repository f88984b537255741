"""The views of mirrors, compared with what was written to the source."""

from lab.console.browser import Tab, same
from lab.monitoring import Lab, at_source


def mirrors(tab: Tab, lab: Lab) -> None:
    tab.open("mirrors")
    tab.says("This cluster has no mirrors.")
    with lab.mirror("east", "invoices", "refunds", "stock") as source:
        same("mirrors", lambda: tab.rows("Mirror", "State", "Source", "Topics", "Lag"), [("east", "running", source.bootstrap, "3", "0")])
        tab.open("topics")
        tab.filter("invoices")
        same("the marks", lambda: tab.rows("Topic"), [("invoices mirrored read-only",)])
        tab.click("invoices")
        same("the actions", lambda: tab.buttons() & {"Produce", "Empty", "Delete"}, {"Delete"})
        tab.inspect("mirrored-topic")
        tab.click("east")
        lab.ottla("mirror promote east --topic refunds")
        at_source(source, "produce refunds", "late\n" * 2)
        tab.says("refunds-0: offsets 1 to 2", "[role=alert]")
        at_source(source, "topic delete stock --yes")
        at_source(source, "topic create stock -p 1")
        tab.says("stock-0: ", "[role=alert]")
        lab.ottla("mirror pause east")
        same("states", lambda: tab.rows("Topic", "State"), [("invoices", "stopped"), ("refunds", "promoted"), ("stock", "stopped")])
        at_source(source, "produce invoices", "unread\n" * 7)
        same("lag", lambda: tab.rows("End offset", "At the source", "Lag")[0], ("1", "8", "7"))
        tab.inspect("mirror", trouble="Stopped partitions")
        tab.open("mirrors")
        same("mirrors", lambda: tab.rows("Mirror", "State"), [("east", "paused unhealthy")])
        tab.inspect("mirrors")
