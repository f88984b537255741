"""Minimal Debian systems, which are installed once. Needs root."""

import shutil
from pathlib import Path

from lab import WORK
from lab.install import need, once
from lab.proof import output


def minimal(suite: str, architecture: str | None = None) -> Path:
    """The root directory, which must be copied before it is changed. The packages of a foreign architecture are only unpacked."""
    def bootstrap() -> None:
        need("debootstrap")
        shutil.rmtree(root, ignore_errors=True)
        foreign = [] if architecture == native else ["--foreign"]
        # The namespace keeps an interrupted installation from leaving its mounts behind.
        output("unshare", "--mount", "debootstrap", "--variant=minbase", "--include=adduser", f"--arch={architecture}", *foreign, suite, root)
        # In a container, a foreign installation keeps a link to /proc. Cargo follows it when it lists the package's files, and fails.
        if (root / "proc").is_symlink():
            (root / "proc").unlink()
    native = output("dpkg", "--print-architecture").strip()
    architecture = architecture or native
    root = WORK / f"debian-{suite}-{architecture}"
    once(root.name, [], bootstrap)
    return root
