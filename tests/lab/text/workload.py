"""Real text through a broker that is killed: what was acknowledged is what the Java console consumer and kcat read.

Two librdkafka producers (idempotent, acks=all; a third of the lines each with none, lz4 and zstd) write every line as
`producer-seq text` into 8 partitions, while the broker gets kill -9 and is started again on the same directory. They
retry until every line is acknowledged, so at the end each reader must have read each line: none missing, none twice,
in order per producer and partition.

`crash_once` is for disks that lose what was not synced: one kill half-way, the producers give up, the broker starts
again, and what is there must be a prefix of what was acknowledged, per partition.
"""

import json
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from lab.install import RUST_DRIVER, RUST_RELEASE, install
from lab.proof import IS_FULL, Failed, size
from lab.text.corpus import text_file
from lab.tools import CLASSES, JVM

MEGABYTES = size("TEXT_MB", small=20, full=200)
#: The optimised librdkafka takes minutes to compile, which pays only at the full size.
PART, PROGRAM = ("rust-release", RUST_RELEASE) if IS_FULL else ("rust", RUST_DRIVER)
KILLS = 3
PRODUCERS, PARTITIONS, TOPIC = 2, 8, "text"
CODECS = "none,lz4,zstd"


def write_and_read(broker, work, crash_once=False, topic_config=()):
    """Runs the workload on a server that is not started yet, and returns the end offset of each partition."""
    install("tools", PART, "kcat")
    run = Run(broker, work, crash_once, topic_config)
    try:
        return run.all()
    finally:
        run.close()


class Run:
    def __init__(self, broker, work, crashes_once, topic_config):
        self.broker, self.work, self.crashes_once, self.topic_config = broker, work, crashes_once, topic_config
        self.producers = []

    def all(self):
        corpus = text_file(MEGABYTES)
        with open(corpus, "rb") as file:
            lines = sum(chunk.count(b"\n") for chunk in iter(lambda: file.read(1 << 20), b""))
        print(f"{lines} lines of {corpus.stat().st_size / 1e6:.1f} MB; {self.broker.nodes[0].kind} on {self.broker.bootstrap}, "
              f"started in {self.broker.start():.2f} s", flush=True)
        configs = dict(pair.split("=", 1) for pair in ["retention.ms=-1", *self.topic_config])
        self.ask(op="create_topic", topic=TOPIC, partitions=PARTITIONS, replicas=1, configs=configs)

        began = time.monotonic()
        self.producers = [Producer(self, corpus, number) for number in range(PRODUCERS)]
        codes = self.crash_once(lines) if self.crashes_once else self.kill_often(lines)
        seconds = time.monotonic() - began
        print(f"produced in {seconds:.1f} s, kills included; the producers ended with {codes}", flush=True)
        if any(codes) and not self.crashes_once:
            raise Failed(f"a producer gave up:\n{self.broker.tail()}")

        ends = [self.ask(op="list_offsets", topic=TOPIC, partition=p, at="latest")["offset"] for p in range(PARTITIONS)]
        print(f"{sum(ends)} records in partitions that end at {ends}", flush=True)
        self.read("java", ends, console_consumer)
        self.read("kcat", ends, kcat)
        check = [PROGRAM, "text-check", "--corpus", corpus, "--partitions", str(PARTITIONS)]
        for producer in self.producers:
            check += ["--acked", producer.acked]
        for reader in ("java", "kcat"):
            check += ["--read", f"{reader}={self.work / reader}"]
        if self.crashes_once:
            check += ["--lost", "prefix"]
        if subprocess.run(check).returncode:
            raise Failed("the readers did not read what was acknowledged")
        return ends

    def kill_often(self, lines):
        """Kills at even distances of what is acknowledged: with three kills, one in the part of each codec."""
        for kill in range(KILLS):
            self.wait_for(lines * (2 * kill + 1) // (2 * KILLS))
            at = sum(producer.count for producer in self.producers)
            self.broker.kill()
            seconds = self.broker.start()
            print(f"kill -9 after {at} acknowledged lines; answers again after {seconds:.2f} s", flush=True)
        return [producer.process.wait(900) for producer in self.producers]

    def crash_once(self, lines):
        self.wait_for(lines // 2)
        self.broker.kill()
        codes = [producer.process.wait(120) for producer in self.producers]
        print(f"kill -9 after {sum(p.count for p in self.producers)} acknowledged lines; "
              f"answers again after {self.broker.start():.2f} s", flush=True)
        return codes

    def wait_for(self, acknowledged):
        deadline = time.monotonic() + 600
        while sum(producer.count for producer in self.producers) < acknowledged:
            if any(producer.process.poll() for producer in self.producers):
                raise Failed(f"a producer gave up:\n{self.broker.tail()}")
            if self.broker.process.poll() is not None:
                raise Failed(f"the broker ended by itself:\n{self.broker.tail()}")
            if time.monotonic() > deadline:
                raise Failed(f"{acknowledged} lines were not acknowledged in ten minutes")
            time.sleep(0.005)

    def ask(self, **request):
        """One request to the librdkafka driver."""
        done = subprocess.run([PROGRAM, "driver", "--bootstrap", self.broker.bootstrap], input=json.dumps(request) + "\n",
                              stdout=subprocess.PIPE, text=True, timeout=60)
        answer = json.loads(done.stdout)
        if not answer["ok"]:
            raise Failed(f"{request['op']}: {answer}")
        return answer

    def read(self, name, ends, reader):
        """Each partition into a file of its number, two at a time."""
        directory = self.work / name
        directory.mkdir()
        began = time.monotonic()

        def one(partition):
            with open(directory / str(partition), "wb") as out:
                command = reader(self.broker.bootstrap, partition, ends[partition])
                if ends[partition]:
                    subprocess.run(command, stdout=out, stderr=subprocess.PIPE, check=True, timeout=900)

        try:
            with ThreadPoolExecutor(2) as pool:
                list(pool.map(one, range(PARTITIONS)))
        except subprocess.CalledProcessError as error:
            raise Failed(f"{name}: {error}\n{error.stderr.decode(errors='replace')[-2000:]}") from None
        print(f"{name} read in {time.monotonic() - began:.1f} s", flush=True)

    def close(self):
        for producer in self.producers:
            if producer.process.poll() is None:
                producer.process.kill()
                producer.process.wait()
        self.broker.kill()


class Producer:
    def __init__(self, run, corpus, number):
        self.acked, self.count = str(run.work / f"acked-{number}"), 0
        limit = ["--set", "message.timeout.ms=3000"] if run.crashes_once else []
        command = [PROGRAM, "text-produce", "--bootstrap", run.broker.bootstrap, "--topic", TOPIC, "--corpus", corpus,
                   "--producers", str(PRODUCERS), "--producer", str(number), "--partitions", str(PARTITIONS), "--codecs",
                   CODECS, "--acked", self.acked, *limit]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.listen, args=(number,), daemon=True).start()

    def listen(self, number):
        for line in self.process.stdout:
            words = line.split()
            if words[0] == "acked" and len(words) == 2:
                self.count = int(words[1])
            else:
                print(f"producer {number}: {line.rstrip()}", flush=True)


def console_consumer(bootstrap, partition, end):
    return [*JVM, CLASSES["kafka-console-consumer"], "--bootstrap-server", bootstrap, "--topic", TOPIC, "--partition",
            str(partition), "--offset", "earliest", "--max-messages", str(end), "--timeout-ms", "30000"]


def kcat(bootstrap, partition, _):
    return ["kcat", "-b", bootstrap, "-C", "-q", "-t", TOPIC, "-p", str(partition), "-o", "beginning", "-e", "-u",
            "-X", "check.crcs=true", "-f", "%s\\n"]
