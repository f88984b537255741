"""Installs foreign clients and tools into tests/.work, each once per version. By hand: `tests/prove --install PART...`.

Missing programs come from Debian's packages or from conda-forge, and everything else comes from the registry of its language.
"""

import fcntl
import hashlib
import importlib.util
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lab import CLIENTS, ROOT, WORK
from lab.proof import check, left_out, output

VERSIONS = dict(re.findall(r"^(\w+)=(.*)$", (CLIENTS / "versions").read_text(), re.MULTILINE))
#: The interpreter that has the Python clients.
PYTHON = WORK / "venv/bin/python"
#: The librdkafka program without optimisation, which compiles much faster and is enough for a driver.
RUST_DRIVER = WORK / "rust-driver/debug/ottla-interop"
#: The same program with optimisation. The benchmarks link against the librdkafka of this build.
RUST_RELEASE = WORK / "rust/release/ottla-interop"
TOOLS_ARCHIVE = WORK / "tools.jsa"
AZURITE = WORK / "azurite/node_modules/azurite/dist/src"
KEYCLOAK = WORK / "keycloak/server"
#: The parts that `lab.clients.drivers` needs.
DRIVERS = ("rust", "go", "java", "python", "node")


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Excludes other threads and other proofs."""
    (WORK / "stamps").mkdir(parents=True, exist_ok=True)
    with open(WORK / "stamps" / f"{name}.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def apt_install(*packages: str) -> None:
    print(f"installing {' '.join(packages)}", file=sys.stderr)
    apt = [*([] if os.getuid() == 0 else ["sudo"]), "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-y", "-qq"]
    command = [*apt, "install", "--no-install-recommends", *packages]
    with locked("apt"):
        if subprocess.run(command, capture_output=True).returncode:
            output(*apt, "update")
            output(*command)


def need(command: str, *packages: str) -> None:
    """Installs Debian's packages unless the command exists. By default the package has the name of the command."""
    if not shutil.which(command):
        apt_install(*packages or [command])


def once(name: str, inputs: Iterable[Path | str], build: Callable[[], object]) -> None:
    """Calls `build` unless it has already succeeded with the same inputs, which are files or plain strings."""
    contents = [one.read_bytes() if isinstance(one, Path) else one.encode() for one in inputs]
    digest = hashlib.sha256(b"\0".join([*contents, repr(VERSIONS).encode()])).hexdigest()
    stamp = WORK / "stamps" / name
    with locked(name):
        if stamp.exists() and stamp.read_text() == digest:
            return
        stamp.unlink(missing_ok=True)
        began = time.monotonic()
        print(f"installing {name}", file=sys.stderr)
        build()
        stamp.write_text(digest)
        print(f"installed {name} in {time.monotonic() - began:.0f} s", file=sys.stderr)


def files(directory: Path, *patterns: str) -> list[Path]:
    return sorted(path for pattern in patterns for path in directory.glob(pattern))


def jars(pom: Path, directory: str) -> None:
    """Copies the dependencies of a Maven project into a directory below tests/.work."""
    def copy() -> None:
        shutil.rmtree(WORK / directory, ignore_errors=True)
        versions = [f"-D{name}={VERSIONS[name]}" for name in ("kafka", "kafka_tools", "jackson", "slf4j")]
        # Maven's local repository is not safe for concurrent use.
        with locked("maven"):
            output("mvn", "-q", "-B", "-f", pom, *versions, "dependency:copy-dependencies", f"-DoutputDirectory={WORK / directory}")
    need("javac", "default-jdk-headless")
    need("mvn", "maven")
    once(directory.replace("/", "-"), [pom], copy)


def javac(classes: str, libraries: str, sources: list[Path], *options: str) -> None:
    """Compiles into a directory below tests/.work, against the jars in another."""
    once(classes.replace("/", "-"), [*sources, *map(str, files(WORK / libraries, "*.jar"))],
         lambda: output("javac", *options, "-d", WORK / classes, "-cp", f"{WORK / libraries}/*", *sources))


def venv(name: str, *requirements: Path | str) -> Path:
    """Makes the virtual environment tests/.work/NAME and returns its interpreter. A requirement is a file or a string for pip."""
    def make() -> None:
        if not importlib.util.find_spec("ensurepip"):
            apt_install("python3-venv")
        output(sys.executable, "-m", "venv", "--clear", WORK / name)
        output(WORK / name / "bin/pip", "install", "-q", *(f"-r{one}" if isinstance(one, Path) else one for one in requirements))
    once(name, requirements, make)
    return WORK / name / "bin/python"


def conda(name: str, *packages: str) -> None:
    """Installs programs from conda-forge into tests/.work/NAME/bin. Without micromamba the proof is left out."""
    def create() -> None:
        if not shutil.which("micromamba"):
            left_out(f"micromamba is needed to install {name} from conda-forge")
        shutil.rmtree(WORK / name, ignore_errors=True)
        output("micromamba", "create", "-q", "-y", "-p", WORK / name, "--override-channels", "-c", "conda-forge", *packages)
    once(name, packages, create)


def use_python(interpreter: Path) -> None:
    """Restarts this script under the interpreter of a virtual environment. Call it before importing packages from there."""
    if Path(sys.prefix).resolve() != interpreter.parents[1].resolve():
        sys.stdout.flush()
        os.execv(interpreter, [str(interpreter), *sys.orig_argv[1:]])


def java() -> None:
    jars(CLIENTS / "java/pom.xml", "java/libs")
    javac("java/classes", "java/libs", files(CLIENTS / "java/ottla/interop", "*.java"), "-nowarn")


def tools() -> None:
    """Kafka's scripts, a program that runs many of them in one JVM, and an archive of their classes, which halves the cost of a start."""
    def archive() -> None:
        classes, java = WORK / "tools.classlist", ["java", "-XX:+UseSerialGC", "-cp", f"{WORK}/tools/*"]
        # A script that waits in vain for an answer has loaded nearly all that it needs.
        with socket.create_server(("127.0.0.1", 0)) as silent:
            output(*java, f"-XX:DumpLoadedClassList={classes}", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
                   "--bootstrap-server", f"127.0.0.1:{silent.getsockname()[1]}", "--list", "--timeout", "500")
        output(*java, "-Xshare:dump", f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={TOOLS_ARCHIVE}")
    jars(CLIENTS / "tools/pom.xml", "tools")
    javac("resident", "tools", [CLIENTS / "tools/Resident.java"], "-proc:none", "-Xlint:all,-path,-classfile", "-Werror")
    # An archive is valid only for the very files that it was made from.
    sources = [Path(shutil.which("java") or "java").resolve(), *files(WORK / "tools", "*.jar")]
    once("tools-archive", [f"{path} {path.stat().st_mtime_ns}" for path in sources], archive)


def go_build(program: str, source: Path | str, module: Path = CLIENTS / "go") -> None:
    # Go fetches the toolchain that go.mod names.
    need("go", "golang-go")
    # Inlining and debug information cost compile time, and a driver needs neither.
    options = ["-buildvcs=false", "-gcflags=all=-l -dwarf=false", "-ldflags=-w"]
    once(program.replace("/", "-"), [*files(module, "*.go", "go.*"), source, *options],
         lambda: output("go", "build", *options, "-o", WORK / program, source, cwd=module))


def python() -> None:
    venv("venv", f"confluent-kafka=={VERSIONS['confluent_kafka']}", f"kafka-python=={VERSIONS['kafka_python']}",
         CLIENTS / "python/requirements.in")


def npm(name: str, project: Path) -> None:
    """Installs the locked dependencies of a project into tests/.work/NAME."""
    def fetch() -> None:
        shutil.rmtree(WORK / name, ignore_errors=True)
        (WORK / name).mkdir()
        for manifest in manifests:
            shutil.copy(manifest, WORK / name)
        output("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=WORK / name)
    need("npm", "nodejs", "npm")
    manifests = files(project, "package*.json")
    once(name, manifests, fetch)


def azurite() -> None:
    def fetch() -> None:
        shutil.rmtree(WORK / "azurite", ignore_errors=True)
        output("npm", "install", "--prefix", WORK / "azurite", "--ignore-scripts", "--no-audit", "--no-fund", package)
        # Azurite loads its telemetry library even with --disableTelemetry.
        module, loading = AZURITE / "common/Telemetry.js", 'require("applicationinsights")'
        check(loading in module.read_text(), f"cannot remove the telemetry library from {module}")
        module.write_text(module.read_text().replace(loading, "undefined"))
    need("npm", "nodejs", "npm")
    package = "azurite@3.38.0"
    once("azurite", [package], fetch)


def download_artifacts(directory: Path, *artifacts: str) -> None:
    """Replaces the directory with one that holds these Maven artifacts, without their dependencies."""
    need("mvn", "maven")
    shutil.rmtree(directory, ignore_errors=True)
    with locked("maven"):
        for artifact in artifacts:
            output("mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={directory}")


def old_java() -> None:
    """The jars of a Java client from 2019, for the field cases."""
    artifacts = ["org.apache.kafka:kafka-clients:2.2.2", f"org.slf4j:slf4j-api:{VERSIONS['slf4j']}"]
    once("old-java", artifacts, lambda: download_artifacts(WORK / "old-java", *artifacts))


def keycloak() -> None:
    def fetch() -> None:
        download_artifacts(KEYCLOAK.parent, artifact)
        KEYCLOAK.mkdir()
        [archive] = files(KEYCLOAK.parent, "*.tar.gz")
        output("tar", "-xzf", archive, "-C", KEYCLOAK, "--strip-components=1")
        archive.unlink()
    artifact = "org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"
    once("keycloak", [artifact], fetch)


def rust(program: Path, *options: str, **variables: str) -> None:
    need("make")
    need("c++", "gcc", "g++")
    directory = program.parents[1]
    environment = {**os.environ, "CARGO_BUILD_BUILD_DIR": str(directory), "CARGO_TARGET_DIR": str(directory), **variables}
    once(directory.name, [*files(CLIENTS / "rust", "Cargo.*", "src/*"), *variables.values()],
         lambda: output("cargo", "build", "--quiet", "--locked", *options, cwd=CLIENTS / "rust", env=environment))


def kcat() -> None:
    need("kcat")
    found = output("kcat", "-V")
    check(f"Version {VERSIONS['kcat']}" in found, f"kcat {VERSIONS['kcat']} is needed, but this is installed:\n{found}")


def copy_loops() -> None:
    """The examples of docs/transactions.md, built on the same versions of the clients."""
    examples = ROOT / "docs/examples/transactions"
    install("java", "python")
    javac("copy-loops", "java/libs", [examples / "CopyLoop.java"])
    go_build("copy-loops/copy_loop", examples / "copy_loop.go")


def streams() -> None:
    jars(CLIENTS / "streams/pom.xml", "streams/libs")
    javac("streams/classes", "streams/libs", [CLIENTS / "streams/WordCount.java"])


def flink() -> None:
    jars(CLIENTS / "flink/pom.xml", "flink/libs")
    javac("flink/classes", "flink/libs", [CLIENTS / "flink/Copy.java"])


def stepwise() -> None:
    """Transactional producers that make one call for each request."""
    install("java", "python")
    javac("stepwise", "java/libs", files(CLIENTS / "stepwise", "*.java"), "-Xlint:all,-path", "-Werror")


def queues() -> None:
    """Members of share groups."""
    install("java", "python")
    javac("queues", "java/libs", [CLIENTS / "queues/Worker.java"], "-Xlint:all,-path", "-Werror")
    go_build("queues/worker", CLIENTS / "queues/worker.go")


def python_serializers() -> None:
    venv("serializers-python", f"confluent-kafka[avro,json,protobuf]=={VERSIONS['confluent_kafka']}", CLIENTS / "serializers/requirements.in")


PARTS: dict[str, Callable[[], None]] = {
    "java": java,
    "tools": tools,
    "kafka": lambda: jars(CLIENTS / "kafka/pom.xml", "kafka"),
    "kafka-2": lambda: jars(CLIENTS / "kafka-2/pom.xml", "kafka-2"),
    "kafka-3": lambda: jars(CLIENTS / "kafka-3/pom.xml", "kafka-3"),
    "old-java": old_java,
    "go": lambda: go_build("go/interop", "."),
    "python": python,
    "node": lambda: npm("node", CLIENTS / "node"),
    "rust": lambda: rust(RUST_DRIVER, CFLAGS="-O0 -g0", CXXFLAGS="-O0 -g0", CARGO_PROFILE_DEV_DEBUG="0", CARGO_INCREMENTAL="0"),
    "rust-release": lambda: rust(RUST_RELEASE, "--release"),
    "kcat": kcat,
    "chromium": lambda: need("chromium", "chromium", "fonts-dejavu-core"),
    "copy-loops": copy_loops,
    "streams": streams,
    "connect": lambda: jars(CLIENTS / "connect/pom.xml", "connect"),
    "debezium": lambda: jars(CLIENTS / "debezium/pom.xml", "connect-plugins/debezium"),
    "flink": flink,
    "mirror-maker": lambda: jars(CLIENTS / "mirror-maker/pom.xml", "mirror-maker"),
    "stepwise": stepwise,
    "seaweedfs": lambda: conda("seaweedfs", "seaweedfs=4.18"),
    "azurite": azurite,
    "oidc-provider": lambda: npm("oidc-provider", CLIENTS / "provider"),
    "keycloak": keycloak,
    "kafka-tiered": lambda: jars(CLIENTS / "kafka-tiered/pom.xml", "kafka-tiered"),
    "queues": queues,
    "serializers-python": python_serializers,
    "serializers-node": lambda: npm("serializers-node", CLIENTS / "serializers"),
    "serializers-go": lambda: go_build("serializers-go", ".", CLIENTS / "serializers"),
}


def install(*parts: str) -> None:
    """Installs the parts side by side, so that the downloads of one overlap with the compilation of another."""
    with ThreadPoolExecutor(len(PARTS)) as pool:
        for job in [pool.submit(PARTS[part]) for part in parts]:
            job.result()
