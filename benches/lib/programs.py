"""Builds and installs the programs that only the benchmarks need."""

import argparse
import os
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path

from lab import CLIENTS, WORK
from lab.binaries import built, named
from lab.install import files, install, javac, need, once, use_python, venv
from lab.proof import output

from . import PROBES, TOOLS

LINTS = ("-Wall", "-Wextra", "-Werror", "-fanalyzer")
NATS = ("github.com/nats-io/nats-server/v2@v2.15.3", "github.com/nats-io/natscli/nats@v0.5.0")


@cache
def tool(name: str) -> str:
    """`bare` or `replay`: the one in the directory of OTTLA_BIN if there is one, and otherwise a fresh build."""
    if (ottla := named("OTTLA_BIN")) and (beside := Path(ottla).with_name(name)).exists():
        return str(beside)
    # With ottla selected too, the dependencies have the features of its build and are not compiled again.
    return built(name, "-p", "ottla", "-p", "ottla-bench")


def executable(path: str) -> str:
    """The type of an option that names another build."""
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return os.path.abspath(path)


def plots() -> None:
    """Restarts the benchmark under an interpreter that has Matplotlib, so it must come before any other work."""
    use_python(venv("plots", "matplotlib==3.11.*"))


def cc(program: str, source: Path, *options: object) -> None:
    inputs: list[Path | str] = [source, *files(source.parent, "*.h"), *map(str, options)]
    once(f"bench-{program}", inputs, lambda: output("cc", "-O2", "-o", TOOLS / program, source, *options))


def static_librdkafka() -> Path:
    """The library of the Rust driver. Its sources lie beside it."""
    install("rust-release")
    return files(WORK / "rust", "**/librdkafka.a")[0]


def librdkafka() -> None:
    """librdkafka's own rdkafka_performance, and our latency probes."""
    library = static_librdkafka()
    link = [library, *files(WORK / "rust", "**/libzstd.a", "**/libz.a"), "-l:libz.so.1", "-lm", "-lpthread", "-ldl"]
    cc("rdkafka_performance", library.parents[1] / "examples/rdkafka_performance.c", "-w", "-I", library.parent, *link)
    for probe in ("latency", "acknowledgements"):
        cc(probe, PROBES / f"{probe}.c", *LINTS, "-isystem", library.parent, *link)


def librdkafka_tls() -> None:
    """rdkafka_performance and our services on the librdkafka of the Python client, which has TLS and SCRAM."""
    sources = static_librdkafka().parent
    install("python")
    library = files(WORK / "venv", "lib/**/librdkafka*.so*")[0]
    link = [library, f"-Wl,-rpath,{library.parent}", "-lm", "-lpthread"]
    cc("rdkafka_performance_tls", sources.parent / "examples/rdkafka_performance.c", "-w", "-I", sources, *link)
    cc("services", PROBES / "services.c", *LINTS, "-isystem", sources, *link)


def java_probes() -> None:
    install("java")
    javac(TOOLS.name, "java/libs", files(PROBES, "*.java"), "-Xlint:all,-path", "-Werror")


def queue_probe() -> None:
    """Uses the franz-go of the proofs' driver, but is built with optimisation."""
    need("go", "golang-go")
    source, module = PROBES / "queue.go", CLIENTS / "go"
    once("bench-queue", [source, module / "go.mod"], lambda: output("go", "build", "-buildvcs=false", "-o", TOOLS / "queue", source, cwd=module))


def nats() -> None:
    def build() -> None:
        for program in NATS:
            output("go", "install", program, env={**os.environ, "GOBIN": str(TOOLS)})
        output("go", "vet", ".", cwd=PROBES / "nats")
        output("go", "build", "-buildvcs=false", "-o", TOOLS / "nats-latency", ".", cwd=PROBES / "nats")
    need("go", "golang-go")
    once("bench-nats", [*NATS, *files(PROBES / "nats", "*")], build)


def timers_probe() -> None:
    def build() -> None:
        output("go", "vet", ".", cwd=PROBES / "timers")
        output("go", "build", "-buildvcs=false", "-o", TOOLS / "timers", ".", cwd=PROBES / "timers")
    need("go", "golang-go")
    once("bench-timers", files(PROBES / "timers", "*"), build)


PARTS: dict[str, Callable[[], object]] = {
    "plots": plots,
    "replay": partial(tool, "replay"),
    "librdkafka": librdkafka,
    "librdkafka-tls": librdkafka_tls,
    "java-probes": java_probes,
    "queue-probe": queue_probe,
    "timers-probe": timers_probe,
    "nats": nats,
}


@cache
def setup(*parts: str) -> None:
    """Installs the named parts, which are those of PARTS or of `lab.install`."""
    TOOLS.mkdir(parents=True, exist_ok=True)
    for part in parts:
        PARTS.get(part, partial(install, part))()
