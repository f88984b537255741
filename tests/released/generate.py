"""Runs a release to write its data, packs that data, and records what the release itself reads from the archives."""

import contextlib
import gzip
import json
import socket
import tarfile
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

import contents
from contents import Question
from lab import ROOT
from lab.binaries import released_binary
from lab.node import Node
from lab.proof import check, say, wait_for, workdir
from lab.released_data import check_data, parsed, visits
from lab.releases import Release

#: These settings only shorten the waits for the cleaner and for uploads.
HURRY = ["log.cleaner.backoff.ms=200", "log.retention.check.interval.ms=200", "log.segment.delete.delay.ms=0",
         "remote.log.manager.task.interval.ms=200"]


def pack(home: Path, archive: Path) -> None:
    """Leaves out the node's log, and the 64 MiB of zeros that a node reserves at each start."""
    files = [path for path in sorted(home.rglob("*")) if path.name not in ("data-1.log", ".ballast")]
    with gzip.GzipFile(archive, "wb", mtime=0) as packed, tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for path in files:
            tar.add(path, path.relative_to(home), recursive=False, filter=without_owner)
    # Random bytes would often contain a short host name.
    private = [text for text in (str(home), str(ROOT), str(Path.home()), socket.gethostname()) if len(text) > 3]
    unpacked = gzip.decompress(archive.read_bytes())
    for text in private:
        check(text.encode() not in unpacked, f"{archive} contains `{text}`, which belongs to this machine")
    say(f"{archive.relative_to(ROOT)}: {archive.stat().st_size // 1024} KiB")


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    return entry.replace(uid=0, gid=0, uname="", gname="", mtime=int(entry.mtime), deep=False)


def has_snapshot(node: Node) -> bool:
    return any((node.data / "raft").rglob("*.snapshot"))


def fill_metadata_log(node: Node) -> None:
    """The first release takes a snapshot only after 10 000 entries, and then removes the segments that end 1 000 entries before it."""
    admin = AdminClient({"bootstrap.servers": node.bootstrap})

    def change(key: str, value: str) -> None:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        contents.settle(admin.incremental_alter_configs([ConfigResource("topic", "unsynced", incremental_configs=[entry])]))

    def newest_segment() -> Path:
        return max((node.data / "raft/log").glob("0*.log"))

    for number in range(8700):
        change("max.message.bytes", str(100_000 + number % 2))
    # Large entries end the segment here, so that the archive does not have to hold the entries so far.
    segment = newest_segment()
    while newest_segment() == segment:
        change("leader.replication.throttled.replicas", "0:1," * 8000 + "0:1")
        change("leader.replication.throttled.replicas", "0:1," * 8000 + "0:2")
    change("leader.replication.throttled.replicas", "0:1")
    while not has_snapshot(node):
        change("max.message.bytes", "100000")
        change("max.message.bytes", "100001")
    wait_for("the removal of the old segment", lambda: not segment.exists())


def write_archives(release: Release, binary: str, home: Path) -> list[Question]:
    """The stopped node has its metadata only in the quorum's log. The killed one also has it in a snapshot."""
    # The node stores the URL of its object store, which therefore must not name this directory.
    settings = [setting.replace("{}", "/proc/self/cwd") for setting in contents.settings(release.level)]
    node = Node(home / "data-1", [*settings, *HURRY], binary=binary)
    if release.level >= contents.STORE:
        (home / "store").mkdir()
    questions = []
    with node:
        for level, write in contents.BEFORE_THE_STOP:
            if release.level >= level:
                questions += write(node)
        check(node.stop() == 0, "the node did not stop cleanly")
    pack(home, release.directory / "stopped.tar.gz")

    if release.level == 1:
        with node:
            fill_metadata_log(node)
            node.stop()
    else:
        node.config.append("metadata.log.max.snapshot.interval.ms=200")
        with node:
            wait_for("a snapshot of the metadata", lambda: has_snapshot(node))
            node.stop()
        node.config.pop()
    with node:
        questions += contents.before_the_kill(node, release.level)
        node.kill()
    if release.level >= contents.WRITE_AHEAD:
        contents.cut_durable_segment(node)
    pack(home, release.directory / "killed.tar.gz")
    return questions


def only(fields: set[str], value: Any) -> Any:
    if isinstance(value, list):
        return [only(fields, item) for item in value]
    if isinstance(value, dict) and fields:
        return {key: only(fields, item) for key, item in value.items() if key in fields}
    return value


def json_lines(value: Any, label: str = "") -> list[str]:
    """Puts a value on one line if it fits, and otherwise each of its members."""
    whole = label + json.dumps(value)
    if len(whole) <= 180 or not isinstance(value, dict | list):
        return [whole]
    if isinstance(value, dict):
        members = [json_lines(item, f"{json.dumps(key)}: ") for key, item in value.items()]
    else:
        members = [json_lines(item) for item in value]
    for member in members[:-1]:
        member[-1] += ","
    brackets = "{}" if isinstance(value, dict) else "[]"
    return [label + brackets[0], *(f"  {line}" for member in members for line in member), brackets[1]]


def answer_of(node: Node, question: Question) -> list[str]:
    step = question.step
    printed = step.run(node)
    check(printed or step.input, f"`{step.command}` prints nothing to compare")
    if not step.prints_json:
        return printed.splitlines()
    answer = only(question.fields, parsed(printed))
    for name in question.fields:
        check(f'"{name}":' in json.dumps(answer), f"`{step.command}` prints no field `{name}`: {printed}")
    return json_lines(answer)


def record_answers(release: Release, binary: str, questions: list[Question]) -> None:
    lines = [f"# What the release {release.name} reads from its own data. tests/released/make wrote this file."]
    recorded = set()
    for node, section in visits(release.directory, binary):
        if section in recorded:
            continue
        recorded.add(section)
        lines += ["", section]
        for question in (question for question in questions if question.section == section):
            step = question.step
            answer = answer_of(node, question)
            lines += ["", f"$ {step.command}", *(f"< {line}" for line in step.input), *(f"  {line}" for line in answer)]
    (release.directory / "expected.txt").write_text("\n".join(lines) + "\n")


def generate(release: Release) -> None:
    release.directory.mkdir(exist_ok=True)
    (release.directory / "settings.txt").write_text("\n".join(contents.settings(release.level)) + "\n")
    with workdir() as work, workdir() as home:
        binary = released_binary(work, release.name)
        with contextlib.chdir(home):
            questions = write_archives(release, binary, home)
        record_answers(release, binary, questions)
        # Each answer was recorded from one node. The release must give it on all of them.
        check_data(release.directory, binary)
    say(f"read {(release.directory / 'expected.txt').relative_to(ROOT)} before you commit it")
