"""The scripts of a Kafka distribution, run as classes from Maven Central's jars. They need `install("tools")`."""

import subprocess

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
       "-cp", f"{WORK}/tools/*"]


def tool(name, *words, stdin=None, binary=False, aloud=False):
    """Runs it; its output, or Refused with what it said. `aloud`: it says more than what fails it."""
    done = subprocess.run([*JVM, CLASSES[name], *words], input=stdin, capture_output=True, timeout=60)
    # The console consumer says what it read on stderr; an exit code or an exception is a failure.
    if done.returncode or b"Exception" in done.stderr and not aloud:
        said = (done.stderr + done.stdout).decode(errors="replace").strip()
        raise Refused(f"{name}: exit code {done.returncode}: {said[-600:]}")
    return done.stdout if binary else done.stdout.decode()
