"""A real ext4 file system on a loop device. It needs root."""

import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.proof import check, left_out, run

EXT4_IOC_SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2


def enter_own_mounts() -> None:
    """Hides this process's mounts from other proofs, whose namespaces would keep a disk mounted and its pages cached.

    Call it before any thread starts."""
    if os.geteuid() != 0:
        left_out("only root may mount a file system")
    os.unshare(os.CLONE_NEWNS)
    run("mount", "--make-rprivate", "/")


@contextmanager
def mounted(path: Path, *source: object) -> Iterator[None]:
    """`source` is the other arguments of `mount`."""
    path.mkdir(exist_ok=True)
    run("mount", *source, path)
    try:
        yield
    finally:
        run("umount", path)


class LoopDisk:
    def __init__(self, image: Path, path: Path) -> None:
        self.image, self.path = image, path
        run("truncate", "-s", "1G", image)
        run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)

    @contextmanager
    def mounted(self) -> Iterator[None]:
        """The page cache has nothing of the disk at the start, as after a reboot."""
        with mounted(self.path, "-o", "loop", self.image):
            yield

    def lose_power(self) -> None:
        """The disk keeps only what was synced."""
        check(self.path.is_mount(), "the proof's own file system is not mounted")
        descriptor = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
        os.close(descriptor)
