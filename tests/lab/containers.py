"""Containers, as far as a node notices: addresses, names, published ports, a user and a root directory of its own.

To be run as the first process of namespaces of its own (`unshare --net --mount --pid --fork`), which take everything away with them:
nothing is unmounted here, and nothing removed that could hold a mount.
"""

import os
import re
import shutil
import socket
import subprocess
import sys
import threading
from pathlib import Path

from lab.binaries import binary
from lab.install import need
from lab.proof import workdir

NETWORK = "10.99.0"
# The user of ottla's image.
USER = "10001"
FROM_THE_MACHINE = ("bin", "lib", "lib32", "lib64", "sbin", "usr")
# Containers can add files to these directories. They see the machine's entries through links, except for those in OWN.
EXTENSIBLE = ("etc", "opt")
OWN = ("hosts", "resolv.conf", "kafka", "bitnami", "ottla")
FROM_THE_KERNEL = ("dev", "proc", "sys")


def run(*words):
    return subprocess.run(words, check=True, text=True, stdout=subprocess.PIPE).stdout


def run_inside(script):
    """Runs `script --inside DIRECTORY` as the first process of new namespaces, and returns whether it succeeded."""
    need("ip", "iproute2")
    # Nothing in these namespaces reaches the machine's own network, and all their processes exit with the first one.
    private = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.getuid() != 0:
        private += ["--user", "--map-root-user"]
    # The directory is removed out here, where the machine's directories are not mounted into it.
    with workdir(keep_on_failure=False) as work:
        work.chmod(0o755)
        done = subprocess.run(["unshare", *private, sys.executable, script, "--inside", work], env={**os.environ, "OTTLA_BIN": binary()})
    return done.returncode == 0


class World:
    """The machine that the containers run on, and the network between them."""

    def __init__(self, work):
        if os.getpid() != 1:
            raise SystemExit("this mounts and links: run it in namespaces of its own")
        self.work, self.containers, self.count = Path(work), [], 0
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        # Examples publish ports such as 39094, which an outgoing connection must not take. This affects only the proof's own network.
        Path("/proc/sys/net/ipv4/ip_local_port_range").write_text("50000 60999")
        # With an address of its own: else it takes one of its links', and another when that goes, which nobody is told.
        run("ip", "link", "add", "bridge", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "addr", "add", f"{NETWORK}.1/24", "dev", "bridge")
        run("ip", "link", "set", "bridge", "up")
        # What the machine's own programs know, and what the containers do: Docker's name server.
        self.own_names, self.names = self.work / "own-hosts", self.work / "hosts"
        self.own_names.write_text("127.0.0.1 localhost\n")
        self.names.write_text("127.0.0.1 localhost\n")
        # Without a name server an unknown name is known to be unknown at once.
        (self.work / "resolv.conf").write_text("")

    def container(self, name, is_known=True, beside=None, image=None):
        """With `beside`, the new container shares that container's network. With `image`, it has that root directory's files."""
        self.count += 1
        container = Container(self, self.count, name, beside, image)
        self.containers.append(container)
        if is_known:
            self.make_known(container)
        return container

    def make_known(self, container, alias=None):
        """From now on the others find it, and it finds itself."""
        with self.names.open("a") as hosts:
            hosts.write(f"{container.address} {alias or container.name}\n")

    def command(self, names, *words):
        """A client on the machine (`own_names`), or one in a container beside the nodes (`names`)."""
        script = f'mount --bind {names} /etc/hosts && mount --bind {self.work}/resolv.conf /etc/resolv.conf && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "sh", *words]

    def clear(self):
        for container in self.containers:
            container.end()
        self.containers = []
        self.names.write_text("127.0.0.1 localhost\n")


class Container:
    def __init__(self, world, number, name, beside, image):
        self.world, self.name, self.process, self.doors = world, name, None, []
        self.address, self.space = f"{NETWORK}.{number + 10}", f"c{number}"
        self.directory = world.work / self.space
        self.root, self.log = self.directory / "root", self.directory / "log"
        self.user = f"{USER}:{USER}"
        self.has_own_network = beside is None
        if beside:
            self.address, self.space = beside.address, beside.space
        else:
            self.make_network(f"veth{number}")
        self.make_root(image)

    def make_network(self, link):
        run("ip", "netns", "add", self.space)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.space)
        run("ip", "link", "set", link, "master", "bridge", "up")
        run("ip", "-n", self.space, "addr", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", self.space, "link", "set", "lo", "up")
        run("ip", "-n", self.space, "link", "set", "eth0", "up")

    def show_machine(self):
        for name in FROM_THE_MACHINE:
            origin = Path("/", name)
            if origin.is_symlink():
                (self.root / name).symlink_to(os.readlink(origin))
            elif origin.exists():
                self.show(origin, name)
        (self.root / "machine").mkdir()
        for name in EXTENSIBLE:
            self.link_entries(name)
        for name in ("/tmp", "/data"):
            self.volume(name)

    def make_root(self, image):
        self.root.mkdir(parents=True)
        if image:
            # Hard links are much faster than copies, and /etc is the only place where existing files are changed.
            run("cp", "--archive", "--link", *(str(entry) for entry in image.iterdir() if entry.name != "etc"), str(self.root))
            run("cp", "--archive", str(image / "etc"), str(self.root))
        else:
            self.show_machine()
        for name in FROM_THE_KERNEL:
            (self.root / name).mkdir(exist_ok=True)
            run("mount", "--rbind", f"/{name}", str(self.root / name))
        for name in ("hosts", "resolv.conf"):
            (self.root / "etc" / name).touch()
            run("mount", "--bind", str(self.world.work / name), str(self.root / "etc" / name))

    def link_entries(self, name):
        origin = Path("/", name)
        (self.root / name).mkdir()
        if origin.exists():
            self.show(origin, f"machine/{name}")
            for entry in origin.iterdir():
                if entry.name not in OWN:
                    (self.root / name / entry.name).symlink_to(os.readlink(entry) if entry.is_symlink() else f"/machine{entry}")

    def path(self, inner):
        """Where the machine sees an absolute path of the container."""
        return self.root / inner.lstrip("/")

    def volume(self, inner):
        """Creates a directory that the container's user can write to."""
        self.path(inner).mkdir(parents=True, exist_ok=True)
        self.path(inner).chmod(0o1777)

    def put(self, inner, content):
        """Creates a file from a text, or as a copy of a file of the machine."""
        self.path(inner).parent.mkdir(parents=True, exist_ok=True)
        self.path(inner).write_bytes(content.read_bytes() if isinstance(content, Path) else content.encode())

    def show(self, path, where):
        """Lets it read a file or a directory of the machine."""
        here = self.root / where
        here.touch() if Path(path).is_file() else here.mkdir()
        run("mount", "--bind", str(path), str(here))
        run("mount", "-o", "remount,bind,ro", str(here))

    def publish(self, port, inner):
        """`docker run -p PORT:INNER`."""
        self.doors.append(Door(port, (self.address, inner)))

    def command(self, environment, *words):
        """The command of the machine that runs `words` in this container."""
        # Without root nobody can become somebody else.
        is_root = Path("/proc/self/uid_map").read_text().split()[2] != "1"
        user = [f"--userspec={self.user}"] if is_root else []
        become = ["chroot", *user, str(self.root), "env", "-i", "PATH=/usr/bin:/bin", *environment, *words]
        script = 'hostname "$0" && exec "$@"'
        return ["ip", "netns", "exec", self.space, "unshare", "--uts", "sh", "-c", script, self.name, *become]

    def start(self, environment, *words):
        self.process = subprocess.Popen(
            self.command(environment, *words), stdin=subprocess.DEVNULL, stdout=self.log.open("wb"), stderr=subprocess.STDOUT)

    def said(self):
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def exit_code(self):
        return self.process.poll()

    def has_exited(self):
        return self.exit_code() is not None

    def last_words(self):
        lines = [line for line in self.said().splitlines() if line and not line.startswith("\tat ")]
        # Java says why before it says where.
        causes = [line for line in lines if re.search(r"^error: |Exception: ", line)]
        return (causes or lines or ["(silent)"])[-1]

    def end(self):
        for door in self.doors:
            door.close()
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        if self.has_own_network:
            run("ip", "netns", "del", self.space)
        for name in ("tmp", "data"):
            shutil.rmtree(self.root / name)


class Door:
    """A port of the machine that leads into a container, as Docker's proxy has it."""

    def __init__(self, port, inner, host="127.0.0.1"):
        self.inner, self.socket = inner, socket.create_server((host, port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                outer, _ = self.socket.accept()
            except OSError:
                return
            try:
                inner = socket.create_connection(self.inner, 5)
            except OSError:
                outer.close()
                continue
            inner.settimeout(None)
            for pair in ((outer, inner), (inner, outer)):
                threading.Thread(target=self.carry, args=pair, daemon=True).start()

    def carry(self, source, target):
        try:
            while data := source.recv(1 << 16):
                target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def close(self):
        # A thread that accepts would keep the port.
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()
