"""The page and the metrics of a share group, compared with what its members did."""

from lab.console.browser import Tab, same
from lab.monitoring import Lab
from lab.proof import wait_for
from lab.queues.workers import Worker


def queue(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create chores -p 1")
    lab.ottla("group config set crew share.record.lock.duration.ms=60000")
    lab.ottla("produce chores", "bad\n" + "0,ACCEPT:600000,ACCEPT:600000\n" * 2)
    lab.ottla("consume chores --queue crew --from-beginning --reject -n 1")
    worker = Worker("librdkafka", 0, lab.home, lab.cluster.bootstrap, "crew", "chores")
    wait_for("a member that holds two records", lambda: len(worker.loans()) == 2)
    lab.ottla("produce chores", "later\n" * 7)
    lab.ottla("consume chores --queue crew -n 3")
    series = ("group_lag_records", "share_group_waiting_records", "share_group_lent_records", "share_group_dead_records_total")
    same("metrics", lambda: [lab.values(f'ottla_{name}{{group="crew"}}') for name in series], [[6], [4], [2], [1]])
    tab.open("groups")
    same("the list", lambda: [row for row in tab.rows("Group", "Lag") if row[0] == "crew"], [("crew", "6")])
    tab.click("crew")
    same("totals", lambda: tab.facts("Protocol", "Lag", "Waiting", "Lent", "Dead"), ("share", "6", "4", "2", "1"))
    same("partitions", lambda: tab.rows("Start offset", "Waiting", "Lent", "Dead"), [("1", "4", "2", "1")])
    tab.inspect("share-group")
    worker.kill()
    same("released records", lambda: tab.facts("Waiting", "Lent"), ("6", "0"))
    lab.ottla("topic trim chores --all --yes")
    same("expired records", lambda: tab.facts("Waiting", "Expired"), ("0", "6"))
    same("their metric", lambda: lab.values('ottla_share_group_expired_records_total{group="crew"}'), [6])
    dead_letters(tab, lab)
    lab.ottla("group config unset maids errors.deadletterqueue.topic.name")
    lab.ottla("topic delete chores dlq.chores --yes")


def dead_letters(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create dlq.chores -p 1 -c errors.deadletterqueue.group.enable=true")
    lab.ottla("produce chores", "sweep\ndust\n")
    lab.ottla("consume chores --queue maids --from-beginning --release -n 1")
    tab.open("groups")
    same("the list", lambda: [row for row in tab.rows("Group", "Type", "State") if row[0] == "maids"], [("maids", "Queue", "No workers")])
    tab.click("maids")
    tab.says("Dead jobs are only counted.")
    tab.click("Settings")
    tab.edit("errors.deadletterqueue.topic.name")
    tab.submit("Save", value="dlq.chores")
    tab.says("This group")
    tab.inspect("share-group-settings")
    lab.ottla("consume chores --queue maids --reject -n 2")
    tab.click("Progress")
    same("dead jobs", lambda: tab.facts("Waiting", "Dead", "Redelivered"), ("0", "2", "1"))
    tab.click("Send back")
    for action, result in ("Preview", "Ready to send to chores: 2."), ("Send", "Sent to chores: 2."), ("Preview again", "no new dead letters"):
        tab.click(action)
        tab.says(result)
    tab.click("Close")
    same("the jobs that came back", lambda: tab.facts("Waiting"), ("2",))
    tab.inspect("share-group-letters")
    tab.click("dlq.chores")
    same("the letters", lambda: len(tab.messages()), 2)
    tab.open("groups")
