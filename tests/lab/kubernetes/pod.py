"""Does for one pod what the kubelet does: mounts its volumes, runs and probes its containers, and reports its status.

A field of a container that this module does not know fails the proof, so that no part of a manifest is skipped unnoticed.
"""

import http.client
import os
import re
import shutil
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from lab import ROOT
from lab.binaries import binary
from lab.containers import USER, Container
from lab.kubernetes.control import CORE, GATEWAY, ControlPlane, Gone, Object
from lab.proof import check, output

FOLLOWED = {"name", "image", "command", "args", "env", "workingDir", "ports", "volumeMounts", "startupProbe", "readinessProbe", "livenessProbe"}
IGNORED = {"imagePullPolicy", "resources", "securityContext", "terminationMessagePath", "terminationMessagePolicy"}
#: The programs on the PATH of each image. Those beside ottla are in Debian's essential packages, which its image has.
IMAGES = {"ottla": ("ottla", "bash", "sed", "sleep", "tee"), "curlimages/curl": ("sh", "cat", "curl")}
RESTART_AFTER_S = 2


class Probe:
    def __init__(self, container: Object, kind: str, address: str) -> None:
        self.spec, self.address = container[kind], address
        self.port = next(port["containerPort"] for port in container["ports"] if port["name"] == self.spec["httpGet"]["port"])
        self.due, self.failures, self.is_passing = 0.0, 0, False

    def has_failed(self) -> bool:
        """Probes if it is time to, and says whether the failures have reached the threshold."""
        if time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            self.failures = 0 if self.succeeds() else self.failures + 1
        has_failed: bool = self.failures >= self.spec["failureThreshold"]
        self.is_passing = not self.failures or (self.is_passing and not has_failed)
        return has_failed

    def succeeds(self) -> bool:
        connection = http.client.HTTPConnection(self.address, self.port, timeout=self.spec["timeoutSeconds"])
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.connect()
            if self.spec["httpGet"]["scheme"] == "HTTPS":
                # The kubelet does not verify certificates either.
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
                connection.sock = tls.wrap_socket(connection.sock)
            connection.request("GET", self.spec["httpGet"]["path"])
            return 200 <= connection.getresponse().status < 400
        return False


class Pod:
    def __init__(self, plane: ControlPlane, manifest: Object, sandbox: Container, claims: Path) -> None:
        self.plane, self.sandbox, self.claims = plane, sandbox, claims
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name: str = self.metadata["name"]
        self.is_deleted, self.is_ready = threading.Event(), False
        #: The exit codes of the main container, and the output of the processes that have exited.
        self.exits: list[int] = []
        self.log = ""
        self.variables: dict[str, str] = {}
        self.working_directory = "/"
        check(str(self.spec["securityContext"]["runAsUser"]) == USER, f"{self.name} does not run as the user of the image")
        # As with a read-only root file system, only volumes are writable.
        for directory in ("/tmp", "/data"):
            sandbox.path(directory).chmod(0o755)
        sandbox.show(binary(), "ottla")

    def run(self) -> None:
        """Returns when the pod has been deleted."""
        [main] = self.spec["containers"]
        self.report("Pending")
        volumes = {volume["name"]: self.volume(volume) for volume in self.spec.get("volumes", [])}
        for container in self.spec.get("initContainers", []):
            with self.mounted(container, volumes):
                check(self.run_container(container) == 0, f"the init container of {self.name} failed: {self.log}")
        with self.mounted(main, volumes):
            while True:
                self.report("Running")
                self.exits.append(self.run_container(main))
                self.report("Running")
                if self.spec["restartPolicy"] == "Never" or self.is_deleted.wait(RESTART_AFTER_S):
                    break
        self.sandbox.end()
        self.report("Failed" if self.exits[-1] else "Succeeded")
        self.is_deleted.wait()
        with suppress(Gone):
            self.plane.call("DELETE", f"{CORE}/pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def command(self, *words: object) -> list[str]:
        """What `kubectl exec` would run."""
        return list(self.sandbox.command(self.environment(), *map(str, words)))

    def environment(self) -> list[str]:
        """The words that precede a command of the container."""
        return ["env", f"--chdir={self.working_directory}", *(f"{name}={value}" for name, value in self.variables.items())]

    def report(self, phase: str, is_ready: bool = False) -> None:
        self.is_ready = is_ready
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
        status = {"phase": phase, "podIP": self.sandbox.address, "conditions": [ready]}
        self.plane.call("PATCH", f"{CORE}/pods/{self.name}/status", {"status": status})

    def volume(self, volume: Object) -> Path:
        [(kind, source)] = [(key, value) for key, value in volume.items() if key != "name"]
        directory: Path = self.sandbox.directory / "volumes" / volume["name"]
        if kind == "persistentVolumeClaim":
            directory = self.claims / self.plane.call("GET", f"{CORE}/persistentvolumeclaims/{source['claimName']}")["metadata"]["uid"]
        directory.mkdir(parents=True, exist_ok=True)
        os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
        directory.chmod(0o2775)
        for name, text in self.files(kind, source).items():
            fresh = directory / f".{name}"
            fresh.write_text(text)
            fresh.chmod(source["defaultMode"])
            fresh.replace(directory / name)
        return directory

    def refresh(self, name: str) -> None:
        """Updates the files of a mounted volume, which the kubelet does periodically."""
        self.volume(next(volume for volume in self.spec["volumes"] if volume["name"] == name))

    def files(self, kind: str, source: Object) -> dict[str, str]:
        name = str(source.get("secretName", source.get("name")))
        if source.get("optional") and not self.plane.answers(f"{CORE}/{kind.lower()}s/{name}"):
            return {}
        match kind:
            case "secret":
                return self.plane.secret(name)
            case "configMap":
                return dict(self.plane.call("GET", f"{CORE}/configmaps/{name}")["data"])
            case "serviceAccountToken":
                answer = self.plane.call("POST", f"{CORE}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
                return {source["path"]: answer["status"]["token"]}
            case "projected":
                return {name: text for part in source["sources"] for pair in part.items() for name, text in self.files(*pair).items()}
        check(kind in ("emptyDir", "persistentVolumeClaim"), f"volumes of the kind {kind} are not supported")
        return {}

    @contextmanager
    def mounted(self, container: Object, volumes: dict[str, Path]) -> Iterator[None]:
        mounts = {self.sandbox.path(mount["mountPath"]): mount for mount in container.get("volumeMounts", [])}
        for target, mount in mounts.items():
            target.mkdir(parents=True, exist_ok=True)
            output("mount", "-o", "bind,ro" if mount.get("readOnly") else "bind", volumes[mount["name"]], target)
        yield
        for target in mounts:
            output("umount", "--lazy", target)

    def unpack(self, image: str) -> dict[str, str]:
        """Provides the programs of an image, and returns its environment."""
        directory = self.sandbox.path(f"/images/{image}")
        if not directory.exists():
            directory.mkdir(parents=True)
            for program in IMAGES[image]:
                (directory / program).symlink_to("/ottla" if program == "ottla" else str(shutil.which(program, path=os.defpath)))
        dockerfile = (ROOT / "docs/deploy/Dockerfile").read_text() if image == "ottla" else ""
        return dict(re.findall(r"(?m)^ENV (\w+)=(.*)", dockerfile), PATH=f"/images/{image}")

    def expand(self, text: str) -> str:
        return re.sub(r"\$\$|\$\((\w+)\)", lambda found: self.variables.get(found[1], found[0]) if found[1] else "$", text)

    def value(self, variable: Object) -> str | None:
        if not (source := variable.get("valueFrom")):
            return self.expand(variable.get("value", ""))
        if reference := source.get("configMapKeyRef"):
            return self.files("configMap", reference).get(reference["key"])
        path = source["fieldRef"]["fieldPath"]
        return str({"metadata.name": self.name, "spec.nodeName": self.spec["nodeName"], "status.hostIP": GATEWAY}[path])

    def run_container(self, container: Object) -> int:
        unknown = set(container) - FOLLOWED - IGNORED
        check(not unknown, f"{self.name} has fields that are not supported: {unknown}")
        self.variables = self.unpack(container["image"].partition(":")[0]) | {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "443"}
        for variable in container.get("env", []):
            if (value := self.value(variable)) is not None:
                self.variables[variable["name"]] = value
        self.working_directory = container.get("workingDir", "/")
        self.sandbox.start(self.environment(), *map(self.expand, container["command"] + container.get("args", [])))
        self.watch(container)
        process = self.sandbox.process
        assert process
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(self.spec["terminationGracePeriodSeconds"])
        process.kill()
        self.log += self.sandbox.said()
        self.sandbox.log.unlink()
        return int(process.wait())

    def watch(self, container: Object) -> None:
        """Returns when the container has exited or must be stopped. It has all three probes or none."""
        probes = [Probe(container, kind, self.sandbox.address) for kind in ("startupProbe", "livenessProbe", "readinessProbe") if kind in container]
        while not self.is_deleted.wait(0.1) and not self.sandbox.has_exited():
            if not probes:
                continue
            startup, liveness, readiness = probes
            if (liveness if startup.is_passing else startup).has_failed():
                return
            is_ready = startup.is_passing and not readiness.has_failed() and readiness.is_passing
            if is_ready != self.is_ready:
                self.report("Running", is_ready)
