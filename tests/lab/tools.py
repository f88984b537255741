"""The scripts of a Kafka distribution, run as classes from Maven Central's jars. They need `install("tools")`."""

import base64
import json
import queue
import subprocess
import time
from collections.abc import Sequence

from lab import WORK
from lab.clients import Refused
from lab.install import TOOLS_ARCHIVE

CLASSES = {
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
    "kafka-configs": "kafka.admin.ConfigCommand",
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-client-metrics": "org.apache.kafka.tools.ClientMetricsCommand",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "kafka-groups": "org.apache.kafka.tools.GroupsCommand",
    "kafka-get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-features": "org.apache.kafka.tools.FeatureCommand",
    "kafka-dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "kafka-transactions": "org.apache.kafka.tools.TransactionsCommand",
    "kafka-producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
}
JVM = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-XX:SharedArchiveFile={TOOLS_ARCHIVE}",
       "-cp", f"{WORK}/tools/*:{WORK}/resident"]
#: These scripts read no input and keep no state, so they can take turns in one JVM.
RESIDENT = {"kafka-topics", "kafka-configs", "kafka-consumer-groups", "kafka-reassign-partitions", "kafka-get-offsets", "kafka-log-dirs",
            "kafka-delete-records", "kafka-metadata-quorum", "kafka-cluster", "kafka-features", "kafka-dump-log", "kafka-share-groups",
            "kafka-groups", "kafka-transactions", "kafka-leader-election"}
#: The JVMs that have no script to run. Each exits when its input closes, at the latest with this process.
IDLE_RESIDENTS = queue.SimpleQueue()
SECONDS = 60
#: A script may ask any node about the change that the previous script has made. A real start takes long enough for all nodes to know it.
START_SECONDS = 0.5


def run_resident(name, words, seconds=SECONDS):
    time.sleep(START_SECONDS)
    try:
        jvm = IDLE_RESIDENTS.get_nowait()
    except queue.Empty:
        jvm = subprocess.Popen([*JVM, "Resident"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    print(json.dumps({"script": CLASSES[name], "arguments": list(map(str, words)), "seconds": seconds}), file=jvm.stdin, flush=True)
    if not (line := jvm.stdout.readline()):
        raise OSError(f"{name} {words} did not finish in {seconds} s, or ended its JVM (exit code {jvm.wait()})")
    IDLE_RESIDENTS.put(jvm)
    result = json.loads(line)
    return subprocess.CompletedProcess(words, result["code"], base64.b64decode(result["stdout"]), base64.b64decode(result["stderr"]))


def attempt(name: str, words: Sequence[str], stdin: bytes | None = None, seconds: int = SECONDS) -> subprocess.CompletedProcess[bytes]:
    """Runs a script, in a resident JVM if possible, and returns its exit code and output whether or not it succeeds."""
    if name in RESIDENT and stdin is None:
        return run_resident(name, words, seconds)
    return subprocess.run([*JVM, CLASSES[name], *words], input=stdin or b"", capture_output=True, timeout=seconds)


def tool(name, *words, stdin=None, binary=False, aloud=False, seconds=SECONDS):
    """Runs it; its output, or Refused with what it said. `aloud`: it says more than what fails it."""
    done = attempt(name, words, stdin, seconds)
    # The console consumer says what it read on stderr; an exit code or an exception is a failure.
    if done.returncode or b"Exception" in done.stderr and not aloud:
        said = (done.stderr + done.stdout).decode(errors="replace").strip()
        raise Refused(f"{name}: exit code {done.returncode}: {said[-600:]}")
    return done.stdout if binary else done.stdout.decode()
