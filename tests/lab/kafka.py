"""One Apache Kafka process, by default both broker and controller, in the version that tests/clients/versions names.

`Kafka(data, release="3.9")` runs the older release. A KRaft cluster of three is
`Cluster(data, [*LEAN, *REPLICATED], kind="kafka", release="4", jvm=QUICK_JVM)`. As with any server, `kill` sends SIGKILL and `start` restarts.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lab import WORK
from lab.install import install
from lab.listeners import Listener, listening
from lab.proof import output
from lab.server import Server

#: Options of a JVM that starts quickly and stays small.
SMALL_JVM = ("-Xms256m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
#: Options for proofs that start many JVMs. Classes are not verified, and the heap is enough only with the settings in `LEAN`.
QUICK_JVM = ("-Xms192m", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-XX:-PrintWarnings",
             "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")
#: The heap and collector of Kafka's own start script. Measurements use these.
STOCK_JVM = ("-Xms1G", "-Xmx1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
             "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true")
CLUSTER_ID = "Rm9yLWNvbXBhcmluZy0xMg"
DEFAULTS = ["process.roles=broker,controller", "controller.listener.names=CONTROLLER", "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=4", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
            "group.initial.rebalance.delay.ms=0", "share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1",
            "share.coordinator.state.topic.num.partitions=4"]
#: Settings for few threads and small buffers. The short session lets a killed broker register again soon.
LEAN = ["num.network.threads=1", "num.io.threads=2", "background.threads=2", "log.cleaner.dedupe.buffer.size=4194304",
        "log.index.size.max.bytes=262144", "transaction.state.log.num.partitions=4", "broker.heartbeat.interval.ms=500",
        "broker.session.timeout.ms=6000"]
#: Settings with which a cluster of three survives the loss of a node.
REPLICATED = ["default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3",
              "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
              "share.coordinator.state.topic.replication.factor=3", "share.coordinator.state.topic.min.isr=2"]
#: For each release, the part of `lab.install` that provides it, which is also its directory in tests/.work.
RELEASES = {"4": "kafka", "3.9": "kafka-3", "2.8": "kafka-2"}


class Kafka(Server):
    kind = "kafka"

    def __init__(self, data: Path | str, config: Sequence[str] = (), *, jvm: Sequence[str] = SMALL_JVM, release: str = "4",
                 plugins: Sequence[str] = (), **server: Any) -> None:
        super().__init__(data, config, **server)
        self.jvm, self.release = list(jvm), release
        self.properties = self.data / "server.properties"
        #: Further options of `kafka-storage format`.
        self.format_options: list[str] = []
        #: The parts of `lab.install` whose jars are on the class path.
        self.parts = [RELEASES[release], *plugins]
        install(*self.parts)

    def data_directories(self) -> list[Path]:
        return [self.data / name for name in self.directories or ["logs"]]

    def java(self, *words: str) -> list[str]:
        class_path = ":".join(f"{WORK / part}/*" for part in self.parts)
        return ["java", *self.jvm, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", class_path, *words]

    def prepare(self) -> None:
        """Writes the configuration, in which a later line overrides an earlier one, and formats new data directories."""
        self.data.mkdir(parents=True, exist_ok=True)
        listeners = listening([Listener("PLAINTEXT", "PLAINTEXT", port=self.port, host=self.host), *self.listeners],
                              Listener("CONTROLLER", "PLAINTEXT", port=self.port + 1, host=self.host))
        directories = self.data_directories()
        lines = [*DEFAULTS, f"node.id={self.number}", f"controller.quorum.voters={self.cluster.peers if self.cluster else self.quorum}",
                 *listeners, f"log.dirs={','.join(map(str, directories))}", *self.settings()]
        self.properties.write_text(self.file.read_text() if self.file else "".join(f"{line}\n" for line in lines))
        if not (directories[0] / "meta.properties").exists():
            output(*self.java("kafka.tools.StorageTool", "format", f"--cluster-id={CLUSTER_ID}", "-c", str(self.properties), *self.format_options))

    def command(self) -> list[str]:
        return self.java("kafka.Kafka", str(self.properties))
