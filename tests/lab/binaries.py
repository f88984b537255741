"""The programs under test. Each is named by one environment variable, and is built if that variable is not set.

The binary of an earlier release is likewise built from its commit if it is not at hand.
"""

import fcntl
import functools
import lzma
import os
import shutil
import subprocess
from pathlib import Path

from lab import ROOT, TARGET, optional
from lab.proof import check, run, say, size
from lab.releases import FIRST_RELEASE, RELEASES, Release


def built(program: str, *selection: str, profile: str = "release") -> str:
    """Builds a program of the workspace and returns its path."""
    run("cargo", "build", f"--profile={profile}", "--quiet", *selection, "--bin", program, cwd=ROOT, env=environment())
    return str(TARGET / profile / program)


def named(variable: str) -> str | None:
    given = os.environ.get(variable)
    return os.path.abspath(given) if given else None


@functools.cache
def binary() -> str:
    return named("OTTLA_BIN") or built("ottla")


@functools.cache
def fault_binary() -> str:
    return named("OTTLA_FAULT_BIN") or built("ottla-fault", "--workspace")


def chosen_releases(small: list[str]) -> list[str]:
    """The releases that the variable OLDER names. Without it, a proof takes `small` at its small size and all at its full size."""
    return size("OLDER", small=" ".join(small), full=" ".join(RELEASES)).split()


def packed_binary(name: str) -> Path | None:
    """The binary of a release in the directory that RELEASED names, if it is there."""
    if not (directory := optional.RELEASED.directory()):
        return None
    packed = directory / name / "ottla.xz"
    return packed if packed.exists() else None


def released_binary(work: Path, name: str = FIRST_RELEASE) -> str:
    """Unpacks the binary of a release into `work`, or else returns a debug build. The first release knows only feature level 1."""
    check(name in RELEASES, f"{name} is not a release; the releases are {', '.join(RELEASES)}")
    packed = packed_binary(name)
    if packed is None:
        return str(debug_build(RELEASES[name]))
    path = work / f"ottla-{name}"
    path.write_bytes(lzma.decompress(packed.read_bytes()))
    path.chmod(0o755)
    return str(path)


def debug_build(release: Release) -> Path:
    """The debug build of a release, which is made once and kept in target/released."""
    cache = TARGET.resolve() / "released"
    cache.mkdir(parents=True, exist_ok=True)
    program = cache / f"ottla-{release.name}"
    with open(cache / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            scratch = cache / release.name
            shutil.rmtree(scratch, ignore_errors=True)
            compile_commit(release.commit, scratch).rename(program)
            shutil.rmtree(scratch)
    return program


def compile_commit(commit: str, scratch: Path) -> Path:
    """Builds the `ottla` of a commit in a new directory, and returns its path. It shares compiled dependencies with this tree."""
    is_in_clone = subprocess.run(["git", "cat-file", "-e", f"{commit}^{{commit}}"], cwd=ROOT, capture_output=True).returncode == 0
    check(is_in_clone, f"cannot build the release {commit[:7]}, because this is not a git clone that contains its commit; "
                       "in a shallow clone, run `git fetch --unshallow`")
    say(f"building the release {commit[:7]} from its commit, which takes several minutes")
    tree = scratch / "tree"
    tree.mkdir(parents=True)
    run("git", "archive", "--output", scratch / "tree.tar", commit, cwd=ROOT)
    run("tar", "-xmf", scratch / "tree.tar", cwd=tree)
    # Cargo would give the crates of both trees the same file names, and take one for the other. The path of this wrapper goes into
    # the hash in those names, and only for the workspace's own crates.
    wrapper = scratch / "rustc-wrapper"
    wrapper.write_text('#!/bin/sh\nexec "$@"\n')
    wrapper.chmod(0o755)
    variables = {
        "RUSTC_WORKSPACE_WRAPPER": str(wrapper),
        # Only the intermediate files go to the shared directory, so target/debug/ottla stays as it is.
        "CARGO_BUILD_BUILD_DIR": str(TARGET.resolve()),
        "CARGO_TARGET_DIR": str(scratch / "target"),
        "CARGO_PROFILE_DEV_DEBUG": "0",
        "CARGO_INCREMENTAL": "0",
    }
    run("cargo", "build", "--quiet", "--locked", "--package", "ottla", "--bin", "ottla", cwd=tree, env=environment() | variables)
    return scratch / "target/debug/ottla"


def environment() -> dict[str, str]:
    """The environment without the OTTLA_* variables that a node would read as settings, and with profiles turned off."""
    return {name: value for name, value in os.environ.items() if not name.startswith("OTTLA_") or name == "OTTLA_PORTABLE"} | {"OTTLA_PROFILE": ""}
