"""The broker as the cases see it."""

import json
import subprocess
import time

from lab import WORK
from lab.batch import batch

# The reference's versions of the APIs that ottla has; Produce is served from 3.
SERVED = {18: (0, 5), 3: (0, 13), 0: (3, 13), 1: (4, 18), 2: (1, 11), 23: (2, 4), 19: (2, 7), 20: (1, 6), 37: (0, 3),
          21: (0, 2), 32: (1, 4), 44: (0, 1), 33: (0, 2), 60: (0, 2), 75: (0, 0), 22: (0, 5), 35: (1, 5), 55: (0, 2),
          10: (0, 6), 11: (0, 9), 14: (0, 5), 12: (0, 4), 13: (0, 5), 8: (2, 9), 9: (1, 9), 47: (0, 0), 16: (0, 5), 15: (0, 6),
          42: (0, 2), 68: (0, 1), 69: (0, 1), 24: (0, 5), 25: (0, 4), 26: (0, 5), 27: (1, 2), 28: (0, 6), 65: (0, 0),
          66: (0, 2), 61: (0, 0), 71: (0, 0), 72: (0, 0), 76: (1, 1), 77: (1, 1), 78: (1, 2), 79: (1, 2), 90: (0, 1), 91: (0, 0),
          92: (0, 0)}
# Advertised only while there is a subscription; by Kafka only with a plugin.
TELEMETRY = {71, 72}


class World:
    """What the cases stand on: a broker, and one connection that sends Kafka's own message classes."""

    def __init__(self, broker):
        self.broker, self.version, self.key, self.last, self.looks = broker, 0, 0, {}, []
        #: Each producer id that was given, and the transactional id that got it.
        self.producers = {}
        jars = f"{WORK}/java/classes:{WORK}/java/libs/*"
        self.process = subprocess.Popen(
            ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars, "ottla.interop.Wire",
             broker.bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, api, version, request):
        answer = self.send({"api": api, "version": version, "request": request})
        if api == 22 and request["transactionalId"] and answer.get("response", {}).get("errorCode") == 0:
            id, name = answer["response"]["producerId"], request["transactionalId"]
            self.producers.setdefault(id, f"another of {name}" if name in self.producers.values() else name)
        return answer

    def send(self, line):
        """The answer to a line as Wire.java describes them."""
        self.process.stdin.write(json.dumps(line) + "\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline())

    def topic(self, label, partitions=1, filled=True, configs=None):
        name = f"{label}-{self.key}-{self.version}"
        pairs = [{"name": key, "value": value} for key, value in (configs or {}).items()]
        pairs += [] if configs and "retention.ms" in configs else [{"name": "retention.ms", "value": "-1"}]
        made = self.ask(19, 7, {"timeoutMs": 5000, "topics": [
            {"name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": pairs}]})
        assert made["response"]["topics"][0]["errorCode"] == 0, made
        deadline = time.monotonic() + 5
        for partition in range(partitions if filled else 0):
            while True:
                done = self.ask(0, 11, {"acks": -1, "timeoutMs": 3000, "topicData": [
                    {"name": name, "partitionData": [{"index": partition, "records": batch()}]}]})
                error = done["response"]["responses"][0]["partitionResponses"][0]["errorCode"]
                if not error or time.monotonic() > deadline:
                    break
                time.sleep(0.05)
            assert not error, done
        if not filled:
            self.settle()
        return name

    def id(self, name):
        found = self.ask(3, 12, {"topics": [{"name": name}], "allowAutoTopicCreation": False})
        return found["response"]["topics"][0]["topicId"]

    def look(self, name, keys):
        """What a change left behind, compared as an answer of its own."""
        self.settle()
        found = self.ask(32, 4, {"resources": [{"resourceType": 2, "resourceName": name, "configurationKeys": keys}]})
        self.looks.append(found)

    def settle(self):
        time.sleep(0.1)

    def close(self):
        self.process.stdin.close()
        self.process.wait(10)
