"""Containers, as far as a node notices: addresses, names, published ports, a user and a root directory of its own.

To be run as the first process of namespaces of its own (`unshare --net --mount --pid --fork`), which take everything away with them:
nothing is unmounted here, and nothing removed that could hold a mount.
"""

import os
import shutil
import socket
import subprocess
import threading
from pathlib import Path

NETWORK = "10.99.0"
# The user of ottla's image.
USER = "10001"
FROM_THE_MACHINE = ("bin", "etc", "lib", "lib32", "lib64", "opt", "sbin", "usr")
FROM_THE_KERNEL = ("dev", "proc", "sys")


def run(*words):
    return subprocess.run(words, check=True, text=True, stdout=subprocess.PIPE).stdout


class World:
    """The machine that the containers run on, and the network between them."""

    def __init__(self, work):
        if os.getpid() != 1:
            raise SystemExit("this mounts and links: run it in namespaces of its own")
        self.work, self.containers, self.count = Path(work), [], 0
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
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

    def container(self, name, is_known=True):
        self.count += 1
        container = Container(self, self.count, name)
        self.containers.append(container)
        if is_known:
            self.make_known(container)
        return container

    def make_known(self, container):
        """From now on the others find it, and it finds itself."""
        with self.names.open("a") as hosts:
            hosts.write(f"{container.address} {container.name}\n")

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
    def __init__(self, world, number, name):
        self.world, self.name, self.process, self.doors = world, name, None, []
        self.address, self.space = f"{NETWORK}.{number + 10}", f"c{number}"
        self.directory = world.work / self.space
        self.root, self.log = self.directory / "root", self.directory / "log"
        run("ip", "netns", "add", self.space)
        link = f"veth{number}"
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.space)
        run("ip", "link", "set", link, "master", "bridge", "up")
        run("ip", "-n", self.space, "addr", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", self.space, "link", "set", "lo", "up")
        run("ip", "-n", self.space, "link", "set", "eth0", "up")
        self.make_root()

    def make_root(self):
        self.root.mkdir(parents=True)
        for name in FROM_THE_MACHINE:
            origin = Path("/", name)
            if origin.is_symlink():
                (self.root / name).symlink_to(os.readlink(origin))
            elif origin.exists():
                self.show(origin, name)
        for name in FROM_THE_KERNEL:
            (self.root / name).mkdir()
            run("mount", "--rbind", f"/{name}", str(self.root / name))
        for name in ("hosts", "resolv.conf"):
            run("mount", "--bind", str(self.world.work / name), str(self.root / "etc" / name))
        for name in ("tmp", "data"):
            (self.root / name).mkdir()
            (self.root / name).chmod(0o1777)

    def show(self, path, where):
        """Lets it read a file or a directory of the machine."""
        here = self.root / where
        here.touch() if Path(path).is_file() else here.mkdir()
        run("mount", "--bind", str(path), str(here))
        run("mount", "-o", "remount,bind,ro", str(here))

    def publish(self, port, inner):
        """`docker run -p PORT:INNER`."""
        self.doors.append(Door(port, (self.address, inner)))

    def start(self, environment, *words):
        # Without root nobody can become somebody else.
        is_root = Path("/proc/self/uid_map").read_text().split()[2] != "1"
        user = [f"--userspec={USER}:{USER}"] if is_root else []
        become = ["chroot", *user, str(self.root), "env", "-i", "PATH=/usr/bin:/bin", *environment, *words]
        script = 'hostname "$0" && exec "$@"'
        self.process = subprocess.Popen(
            ["ip", "netns", "exec", self.space, "unshare", "--uts", "sh", "-c", script, self.name, *become],
            stdin=subprocess.DEVNULL, stdout=self.log.open("wb"), stderr=subprocess.STDOUT)

    def said(self):
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def end(self):
        for door in self.doors:
            door.close()
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        run("ip", "netns", "del", self.space)
        for name in ("tmp", "data"):
            shutil.rmtree(self.root / name)


class Door:
    """A port of the machine that leads into a container, as Docker's proxy has it."""

    def __init__(self, port, inner):
        self.inner, self.socket = inner, socket.create_server(("127.0.0.1", port))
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
