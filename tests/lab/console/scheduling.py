"""The pages and the metrics of a schedule, compared with what its target receives."""

from lab.console.browser import Tab, same
from lab.monitoring import Lab


def schedule(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create alarms -p 1")
    lab.ottla("topic create alarms.later --deliver-to alarms -c schedule.replace=true")
    lab.ottla("produce alarms.later -K : --at +1h", "a:first\nb:second\nc:third\n")
    same("the metric", lambda: lab.values('ottla_schedule_waiting_records{topic="alarms.later"}'), [3])
    tab.open("schedules")
    same("the list", lambda: tab.rows("Target", "State", "Waiting", "Schedule"), [("alarms", "delivering", "3", "alarms.later")])
    tab.inspect("schedules")
    tab.click("alarms.later")
    same("the records", lambda: tab.rows("Key", "Value"), [("a", "first"), ("b", "second"), ("c", "third")])
    tab.inspect("schedule")
    tab.click("Cancel record", row="first")
    tab.submit("Cancel record")
    tab.click("Cancel by key")
    tab.fill(key="b")
    tab.click("Look up")
    tab.submit("Cancel record")
    same("the remaining record", lambda: tab.rows("Key", "Value"), [("c", "third")])
    tab.click("Pause")
    tab.submit("Pause")
    same("the pause", lambda: tab.facts("State"), ("paused",))
    lab.ottla("produce alarms.later -K :", f"large:{'x' * 3000}\nsmall:due\n")
    lab.ottla("topic alter alarms --set max.message.bytes=2000")
    tab.click("Resume")
    tab.submit("Resume")
    same("the refusal", lambda: tab.facts("State"), ("held up",))
    tab.says("max.message.bytes")
    tab.click("Skip")
    tab.submit("Skip")
    same("the end of the refusal", lambda: tab.facts("State", "Waiting"), ("delivering", "1"))
    same("the target", lambda: lab.ottla("consume alarms --from-beginning --exit"), "due\n")
    tab.open("overview")
    lab.ottla("topic delete alarms.later alarms --yes")
