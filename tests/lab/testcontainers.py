"""What Testcontainers' Kafka modules do to a container, according to their sources (Java 2.0.2, Python 4.15, Node.js 12.2 and Go).

Each starts a shell that waits for a script. Once the module knows the published port, it copies that script into the container.
"""

from typing import NamedTuple

HOST_NAME, PUBLISHED = "3f2a9c1b7d4e", 32801


class Module(NamedTuple):
    #: The port for clients inside the container.
    port: int
    variables: list[str]
    #: The command that runs the script, whose path is its last word.
    command: str
    script: list[str]
    #: The pattern that the module awaits in the log. Without one, it waits until the port is open.
    awaited: str | None
    replaces_entrypoint: bool = False


def settings(**values: object) -> list[str]:
    return [f"KAFKA_{name.upper()}={value}" for name, value in values.items()]


def listeners(**ports: int) -> list[str]:
    return settings(listeners=",".join(f"{name}://0.0.0.0:{port}" for name, port in ports.items()),
                    listener_security_protocol_map=",".join(f"{name}:PLAINTEXT" for name in ports))


def advertise(broker: str) -> str:
    return f"export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{PUBLISHED},BROKER://{broker}"


COMMON = settings(inter_broker_listener_name="BROKER", offsets_topic_replication_factor=1, offsets_topic_num_partitions=1,
                  group_initial_rebalance_delay_ms=0, log_flush_interval_messages=2**63 - 1)
KRAFT = COMMON + settings(node_id=1, process_roles="broker,controller", controller_listener_names="CONTROLLER", controller_quorum_voters="1@localhost:9094")
TRANSACTIONS = settings(transaction_state_log_replication_factor=1, transaction_state_log_min_isr=1)
CLUSTER_ID = ["CLUSTER_ID=4L6g3nShT-eMCtK--X86sw"]
JAVA = KRAFT + TRANSACTIONS + CLUSTER_ID + listeners(PLAINTEXT=9092, BROKER=9093, CONTROLLER=9094)
OTHERS = KRAFT + settings(broker_id=1) + listeners(PLAINTEXT=9093, BROKER=9092, CONTROLLER=9094)
PYTHON = settings(broker_id=1, log_flush_interval_messages=10_000_000)

CONFLUENT = "/etc/confluent/docker"
FORMAT = [f"sed -i /KAFKA_ZOOKEEPER_CONNECT/d {CONFLUENT}/configure", f"echo kafka-storage format --ignore-formatted >>{CONFLUENT}/configure"]
ZOOKEEPER = ["echo clientPort=2181 >zookeeper.properties", "zookeeper-server-start zookeeper.properties &", "export KAFKA_ZOOKEEPER_CONNECT=localhost:2181"]
LAUNCH = [f". {CONFLUENT}/bash-config", f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]
SCRIPT, RUNNING = "/tmp/testcontainers_start.sh", "Transitioning from RECOVERY to RUNNING"

MODULES = {
    "Java": Module(9092, JAVA, SCRIPT, [advertise(f"{HOST_NAME}:9093"), "/etc/kafka/docker/run"], RUNNING),
    "Java for Confluent's image": Module(9092, JAVA, SCRIPT, [advertise(f"{HOST_NAME}:9093"), f"{CONFLUENT}/run"], RUNNING),
    "Go": Module(9093, OTHERS + TRANSACTIONS + settings(rest_bootstrap_servers="PLAINTEXT://0.0.0.0:9093"), "bash /usr/sbin/testcontainers_start.sh",
                 [advertise(f"{HOST_NAME}:9092"), *FORMAT, f"echo >{CONFLUENT}/ensure", *LAUNCH], RUNNING, replaces_entrypoint=True),
    "Python": Module(9093, COMMON + PYTHON + listeners(PLAINTEXT=9093, BROKER=9092), "sh /tc-start.sh",
                     [*ZOOKEEPER, advertise("$(hostname -i):9092"), *LAUNCH], r"\[KafkaServer id=\d+\] started"),
    "Python with KRaft": Module(9093, OTHERS + PYTHON + ["CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk"], "sh /tc-start.sh",
                                [*FORMAT, advertise("$(hostname -i):9092"), *LAUNCH], "Kafka Server started"),
    "Node.js": Module(9093, OTHERS + CLUSTER_ID + settings(transaction_state_log_min_isr=1, confluent_support_metrics_enable="false"), SCRIPT,
                      [f"export KAFKA_ADVERTISED_LISTENERS=BROKER://{HOST_NAME}:9092,PLAINTEXT://localhost:{PUBLISHED}", f"{CONFLUENT}/run"],
                      None, replaces_entrypoint=True),
}
