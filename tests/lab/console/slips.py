"""Single slips in the console, each with what must come of it."""

import json
import re
import zlib
from pathlib import Path

from lab.console.browser import Tab, same, until
from lab.console.shop import cli
from lab.monitoring import Lab
from lab.proof import check


def values(lab: Lab, topic: str) -> list[str]:
    return [json.loads(line)["value"] for line in lab.ottla(f"consume {topic} --from-beginning --exit --json").splitlines()]


def offsets(lab: Lab, group: str) -> set[int]:
    return {one["committed_offset"] - one["partition"] for one in cli(lab, "group", "describe", group)["groups"][0]["partitions"]}


def internal_topic(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create kept")
    lab.ottla("group reset-offsets keepers --topic kept --to-earliest --execute")
    tab.open("topics", "__consumer_offsets")
    tab.click("Delete")
    tab.says("holds every group and queue", "dialog [role=alert]")
    check("You can restore" not in tab.text("dialog"), "the dialog speaks of restoring")
    tab.fill(name="__consumer_offsets")
    tab.click("Delete")
    tab.says("nothing was deleted", "dialog [role=alert]")
    check("keepers" in lab.ottla("group list"), "the group is gone")


def retention_without_a_unit(tab: Tab, lab: Lab) -> None:
    def retention() -> int:
        return int(cli(lab, "topic", "list", "aging")["topics"][0]["retention_ms"])

    lab.ottla("topic create aging -p 1")
    lab.ottla("produce aging", "a\n" * 100)
    tab.open("topics", "aging", "settings")
    tab.edit("retention.ms")
    tab.fill(value=30)
    tab.click("Save")
    tab.says("Give retention.ms a unit", "dialog [role=alert]")
    tab.fill(value="30 ms")
    tab.click("Save")
    tab.says("up to 100 records of aging due for deletion", "dialog .consequences")
    tab.inspect("slip-retention")
    check(retention() == 7 * 86_400_000, "the retention has changed without consent")
    tab.submit("Save", value="3 days")
    same("the retention", retention, 3 * 86_400_000)


def fewer_replicas(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create copied -p 1 -r 3")
    tab.open("brokers")
    tab.click("Reassign")
    tab.fill(topics="copied", replicas=1)
    for _ in range(2):
        tab.page.keyboard.press("Enter")
        tab.says("deletes 2 replicas", "dialog .consequences")
        tab.page.wait_for_timeout(1000)
    check("Copying" not in tab.text("dialog"), "the preview speaks of copying")
    check(len(cli(lab, "topic", "describe", "copied")["topics"][0]["partitions"][0]["replicas"]) == 3, "replicas were dropped")


def last_administrator(tab: Tab, _: Lab) -> None:
    tab.open("access")
    tab.click("Delete", row="admin")
    for words in "your own login", "no user with a password can manage users", "The ACLs and quotas stay":
        tab.says(words, "dialog .consequences")


def reset_of_many_partitions(tab: Tab, lab: Lab) -> None:
    """Each partition goes to another offset. The answer to the first request is lost."""
    lab.ottla("topic create wide -p 200 -r 1")
    lab.ottla("produce wide --input json --keep-partitions", "".join(f'{{"partition": {at}, "value": 1}}\n' * at for at in range(200)))
    lab.ottla("group reset-offsets readers --topic wide --to-earliest --execute")
    before = offsets(lab, "readers")
    for is_lost in False, True:
        tab.open("groups", "readers")
        tab.click("Edit offsets")
        tab.fill(goal="to-latest")
        tab.click("Preview")
        if is_lost:
            tab.page.route("**/api/run", lambda route: (route.fetch(), route.abort()) if "--execute" in str(route.request.post_data) else route.fallback())
        tab.click("Apply")
        tab.says("may have happened" if is_lost else "The offsets are changed.", "dialog")
        same("the distances from the ends", lambda: offsets(lab, "readers"), {0})
        check(("wide-7", "0", "7") in tab.rows("Partition", "Before", "After"), "the previous offsets are not shown")
        if not is_lost:
            tab.click("Put the previous offsets back")
            tab.says("The previous offsets are back.", "dialog")
            same("the offsets", lambda: offsets(lab, "readers"), before)
    tab.page.unroute("**/api/run")
    tab.open("topics")
    lab.ottla("topic delete wide --yes")


def misspelt_topic(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create shop")
    lab.ottla("produce shop", "a")
    tab.open("topics", "shop")
    tab.page.locator(".record summary").click()
    tab.click("Send again")
    tab.fill(topic="shpo")
    tab.click("Send")
    until("the remark", lambda: tab.text("dialog .remarks"), lambda text: "shpo" in text and "creat" in text)


def key_of_librdkafka(tab: Tab, lab: Lab) -> None:
    """A key that is edited and restored keeps its partition, a value keeps its line ends, and a new message finds the key's partition."""
    lab.ottla("topic create customers -p 6 -c cleanup.policy=compact")
    lab.ottla("produce customers --input json --partitioner crc32", "".join(json.dumps({"key": f"c{at}", "value": "a\r\nb"}) + "\n" for at in range(20)))
    home = zlib.crc32(b"c1") % 6
    tab.open("topics", "customers")
    tab.search(key="c1")
    tab.click("Send again")
    for key in "c1x", "c1":
        tab.fill(key=key)
    tab.fill(value="a\nc")
    tab.click("Send")
    tab.says(f"Written to partition {home} ", "dialog")
    check(values(lab, "customers").count("a\r\nc") == 1, "the line end has changed")
    tab.click("Close")
    tab.click("Produce")
    tab.fill(key="c1", encoding="null")
    tab.click("Send")
    tab.says(f"Written to partition {home} ", "dialog")
    tab.says("librdkafka", "dialog .remarks")


def changed_question(tab: Tab, lab: Lab) -> None:
    lab.ottla("acl add --allow asker --operation read --topic open")
    tab.open("access", "acls")
    tab.click("Check")
    tab.fill(user="asker", name="open")
    tab.click("Check")
    tab.says("allowed", "dialog .badge")
    tab.fill(name="closed", host="no host")
    check(not tab.text("dialog .badge"), "the verdict outlives its question")
    tab.click("Check")
    until("the error", tab.trouble)
    check(not tab.text("dialog .badge"), "a failed check has a verdict")


def export_of_all_matches(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create haystack -p 3")
    lab.ottla("produce haystack --key-separator :", "".join(f"{'needle' if at % 794 == 0 else at}:{at}\n" for at in range(50_000)))
    tab.open("topics", "haystack")
    tab.search(key="needle")
    tab.says("There may be more.")
    tab.click("Export")
    tab.fill(extent="")
    tab.says("The export is incomplete.", "dialog")
    tab.fill(extent="all")
    with tab.page.expect_download() as download:
        tab.click("Download")
    saved = [int(json.loads(line)["value"]) for line in Path(download.value.path()).read_text().splitlines()]
    check(saved == list(range(0, 50_000, 794)), f"the export has {saved}")
    for count in 50, 63:
        tab.click("Older messages")
        tab.says(f"{count} found in ")
    tab.says("There are no more.")
    check("63 found in 50,000 searched" in tab.text(), f"the status is {tab.text('[role=status]')}")


def burst(tab: Tab, lab: Lab) -> None:
    def newest() -> list[str]:
        return [line[3] for line in tab.messages()[:1]]

    lab.ottla("topic create stream -p 1")
    tab.open("topics", "stream")
    tab.click("Live")
    until("the tail", lambda: (lab.ottla("produce stream", "first"), newest())[1])
    lab.ottla("produce stream", "".join(f"{at}\n" for at in range(1000)))
    same("the newest message", newest, ["999"])
    lab.ottla("topic alter stream --partitions 2")
    lab.ottla("produce stream -p 1", "in a new partition")
    same("the newest message", newest, ["in a new partition"])
    check(re.search("messages were skipped", tab.text("[role=status]")) and tab.text(".gap"), "the gap is no longer marked")


def same_number_of_partitions(tab: Tab, lab: Lab) -> None:
    lab.ottla("topic create steady -p 3")
    tab.open("topics", "steady", "partitions")
    until("the partitions", lambda: tab.rows("Leader"))
    tab.click("Add partitions")
    tab.says("The topic has 3 now.", "dialog")
    tab.fill(count=3)
    tab.click("Add")
    tab.says("already has 3 partitions", "dialog [role=alert]")


SLIPS = [internal_topic, retention_without_a_unit, fewer_replicas, last_administrator, reset_of_many_partitions, misspelt_topic, key_of_librdkafka,
         changed_question, export_of_all_matches, burst, same_number_of_partitions]
