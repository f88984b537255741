"""A text of a given size, made from the sources of Debian packages.

The packages come by `apt-get source`, which checks them against Debian's signature, with lists of its own: the
machine's apt is not touched. The text is every UTF-8 file of their archives, package after package.
"""

import hashlib
import os
import subprocess
import sys
import tarfile

import lab
from lab.install import locked

WORK = lab.WORK / "text"
PACKAGES = ["git", "vim", "perl", "python3.11", "postgresql-15", "gdb", "qtbase-opensource-src"]
SUITE = "deb-src http://deb.debian.org/debian bookworm main\n"
LINE_MAX = 64 * 1024


def apt(*words):
    root = WORK / "apt"
    for directory in ("lists/partial", "cache/archives/partial"):
        (root / directory).mkdir(parents=True, exist_ok=True)
    (root / "sources.list").write_text(SUITE)
    (root / "apt.conf").write_text(
        f'Dir::Etc::sourcelist "{root}/sources.list";\nDir::Etc::sourceparts "-";\n'
        f'Dir::State::lists "{root}/lists";\nDir::Cache "{root}/cache";\nAPT::Sandbox::User "root";\n')
    subprocess.run(["apt-get", "-qq", *words], check=True, env={**os.environ, "APT_CONFIG": str(root / "apt.conf")},
                   cwd=WORK / "sources", stdout=sys.stderr)


def archives(package):
    """The upstream archives of a package, fetched once."""
    sources = WORK / "sources"
    sources.mkdir(parents=True, exist_ok=True)
    done = sources / f"{package}.files"
    if not done.exists():
        if not any((WORK / "apt" / "lists").glob("*Sources*")):
            apt("update")
        before = set(sources.iterdir())
        apt("source", "--download-only", package)
        new = sorted(path.name for path in set(sources.iterdir()) - before)
        done.write_text("\n".join(new))
    return [sources / name for name in done.read_text().split() if ".orig" in name and ".tar." in name
            and not name.endswith(".asc")]


def texts(archive):
    """The text files of an archive, in its order: a compressed archive can only be read forward."""
    with tarfile.open(archive, "r|*") as tar:
        for member in tar:
            data = tar.extractfile(member).read() if member.isfile() else b""
            if not data or b"\0" in data or max(map(len, data.split(b"\n"))) > LINE_MAX:
                continue
            try:
                data.decode()
            except UnicodeDecodeError:
                continue
            yield data if data.endswith(b"\n") else data + b"\n"


def build(path, wanted):
    size, digest = 0, hashlib.sha256()
    with open(path.with_suffix(".part"), "wb") as out:
        for package in PACKAGES:
            for archive in archives(package):
                for data in texts(archive):
                    out.write(data)
                    digest.update(data)
                    size += len(data)
                    if size >= wanted:
                        break
                if size >= wanted:
                    break
            if size >= wanted:
                break
        else:
            sys.exit(f"corpus: the packages hold only {size} bytes of text")
    path.with_suffix(".part").rename(path)
    print(f"corpus: {size} bytes, sha256 {digest.hexdigest()}", file=sys.stderr)


def text_file(megabytes):
    """The path of a text of at least that size, which is made on first use."""
    path = WORK / f"corpus-{megabytes}.txt"
    WORK.mkdir(parents=True, exist_ok=True)
    with locked("text"):
        if not path.exists():
            build(path, megabytes * 1_000_000)
    return path
