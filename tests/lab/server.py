"""A server process under test. `lab.node.Node` and `lab.kafka.Kafka` supply the command."""

import atexit
import os
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from lab import wire
from lab.binaries import environment
from lab.listeners import Listener
from lab.ports import free_port
from lab.proof import LAUNCHED, PATIENCE, Failed, kill_group, kill_servers

if TYPE_CHECKING:
    from lab.cluster import Cluster

atexit.register(kill_servers)


class Server:
    """Runs as a process group of its own, which is killed at the latest when the proof exits.

    Every attribute is read again at each start, so a proof can change it between two starts.
    """

    kind: str

    def __init__(self, data: Path | str, config: Sequence[str] = (), *, number: int = 1, cluster: "Cluster | None" = None,
                 host: str = "127.0.0.1", port: int | None = None, listeners: Sequence[Listener] = (),
                 directories: Sequence[str] = (), under: Sequence[str] = (), env: Mapping[str, str] | None = None) -> None:
        self.data = Path(data)
        #: Settings, each as `key=value`.
        self.config = list(config)
        self.number, self.cluster = number, cluster
        #: The plaintext listener. The port above it belongs to the quorum.
        self.host, self.port = host, port or free_port()
        #: The address that clients are given.
        self.bootstrap = f"{self.host}:{self.port}"
        #: Listeners in addition to the plaintext one.
        self.listeners = list(listeners)
        #: The names of several data directories below `data`.
        self.directories = list(directories)
        #: A command that runs the server, such as `taskset -c 0` or `ip netns exec NAME`.
        self.under = list(under)
        self.env = dict(env or {})
        #: A complete configuration file. If it is set, the server starts from it alone.
        self.file: Path | None = None
        self.log = self.data.parent / f"{self.data.name}.log"
        #: The `subprocess.Popen` of the last start, or None before the first.
        self.process: Any = None
        self.began, self.log_offset = 0.0, 0

    @property
    def nodes(self) -> list[Self]:
        """Lets code treat a single server like a cluster."""
        return [self]

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port

    @property
    def quorum(self) -> str:
        """This server's entry in a list of voters."""
        return f"{self.number}@{self.host}:{self.port + 1}"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def command(self) -> list[str]:
        raise NotImplementedError

    def settings(self) -> list[str]:
        """The settings for the next start. A subclass can compute them."""
        return self.config

    def prepare(self) -> None:
        """Runs before each start."""
        self.data.parent.mkdir(parents=True, exist_ok=True)

    def answers(self) -> bool:
        return wire.api_versions(self.address) is not None

    def start(self, timeout: float = PATIENCE) -> float:
        """Starts the server and returns the seconds until it answered."""
        self.launch()
        return self.wait(timeout)

    def launch(self) -> None:
        """Starts the server without waiting for it."""
        self.prepare()
        command = [*self.under, *self.command()]
        with open(self.log, "ab") as log:
            self.began, self.log_offset = time.monotonic(), log.tell()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            env={**environment(), **self.env}, start_new_session=True)
        LAUNCHED[self.process] = self.data

    def wait(self, timeout: float = PATIENCE, pause: float = 0.02) -> float:
        """Waits until the server answers and returns the seconds since its launch."""
        while not self.answers():
            if not self.is_running:
                raise Failed(f"{self.kind} exited with {self.process.returncode}:\n{self.tail()}")
            if time.monotonic() - self.began > timeout:
                self.kill()
                raise Failed(f"{self.kind} did not answer in {timeout} s:\n{self.tail()}")
            time.sleep(pause)
        return time.monotonic() - self.began

    def kill(self) -> None:
        """Sends SIGKILL to the whole process group."""
        if self.process:
            kill_group(self.process)

    def stop(self, timeout: float = 30.0) -> int | None:
        """Sends SIGTERM and returns the exit code, or None if the server had to be killed or was never started."""
        if self.process is None:
            return None
        if self.is_running:
            self.process.terminate()
            try:
                self.process.wait(timeout)
            except subprocess.TimeoutExpired:
                self.kill()
                return None
        return int(self.process.returncode)

    def said(self) -> str:
        """What the server has logged since its last start."""
        return self.log.read_bytes()[self.log_offset:].decode(errors="replace")

    def tail(self, lines: int = 20) -> str:
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def cpu_seconds(self) -> float:
        """The processor time that the process has used since its start."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self) -> int:
        """The most memory that the process has had resident."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) // 1024

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        self.kill()
        if error:
            print(self.tail(), flush=True)
