"""etcd, kube-apiserver and kube-controller-manager on the loopback interface of a `World`, with helm and kubectl to drive them."""

import base64
import http.client
import json
import secrets
import ssl
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

from lab import WORK
from lab.containers import NETWORK
from lab.credentials import ELLIPTIC, RSA, openssl
from lab.install import conda
from lab.proof import Failed, output, wait_for

Object = dict[str, Any]

PACKAGES = ("kubernetes-helm=4.2.0", "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16")
PROGRAMS = WORK / "kubernetes/bin"
CONTROLLERS = "statefulset,job,disruption,endpointslice,garbagecollector,serviceaccount,root-ca-cert-publisher,pvc-protection"
ETCD, API = "http://127.0.0.1:2379", ("127.0.0.1", 6443)
#: The address at which pods reach the machine, and through it the API server.
GATEWAY = f"{NETWORK}.1"
NAMESPACE = "streams"
CORE = f"/api/v1/namespaces/{NAMESPACE}"


def install_programs() -> None:
    conda("kubernetes", *PACKAGES)


class Gone(Failed):
    """The object does not exist, or another one has taken its name."""


class ControlPlane:
    """Its processes exit with the first process of the world's namespaces."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory, self.token = directory, secrets.token_hex()
        self.kubeconfig = directory / "kubeconfig"
        # Nothing of the user's own configuration may lead a program to another cluster.
        self.environment = {"HOME": str(directory)}
        self.write_credentials()
        self.tls = ssl.create_default_context(cafile=directory / "api.crt")
        self.launch("etcd", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}", "--listen-peer-urls=http://127.0.0.1:2380")
        self.launch("kube-apiserver", f"--etcd-servers={ETCD}", f"--bind-address={API[0]}", f"--secure-port={API[1]}",
                    f"--advertise-address={GATEWAY}", "--service-cluster-ip-range=10.98.0.0/24", "--tls-cert-file=api.crt",
                    "--tls-private-key-file=api.key", "--token-auth-file=tokens", "--authorization-mode=RBAC",
                    f"--service-account-issuer=https://{GATEWAY}", "--service-account-key-file=accounts.key",
                    "--service-account-signing-key-file=accounts.key")
        wait_for("kube-apiserver", lambda: self.answers("/readyz"), pause=0.2)
        self.launch("kube-controller-manager", f"--kubeconfig={self.kubeconfig}", f"--controllers={CONTROLLERS}", "--leader-elect=false",
                    "--secure-port=0", "--root-ca-file=api.crt")
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        wait_for("kube-controller-manager", lambda: self.answers(f"{CORE}/configmaps/kube-root-ca.crt"), pause=0.2)

    def write_credentials(self) -> None:
        openssl(self.directory, "genpkey", *RSA, "-out", "accounts.key")
        openssl(self.directory, "genpkey", *ELLIPTIC, "-out", "api.key")
        openssl(self.directory, "req", "-x509", "-key", "api.key", "-subj", "/CN=api", "-out", "api.crt",
                "-addext", f"subjectAltName=IP:{API[0]},IP:{GATEWAY}")
        (self.directory / "tokens").write_text(f"{self.token},proof,proof,system:masters\n")
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "proof",
            "clusters": [{"name": "proof", "cluster": {"server": f"https://{API[0]}:{API[1]}", "certificate-authority": "api.crt"}}],
            "users": [{"name": "proof", "user": {"token": self.token}}],
            "contexts": [{"name": "proof", "context": {"cluster": "proof", "user": "proof", "namespace": NAMESPACE}}]}))

    def launch(self, program: str, *flags: str) -> None:
        with (self.directory / f"{program}.log").open("wb") as log:
            subprocess.Popen([str(PROGRAMS / program), *flags], cwd=self.directory, env=self.environment, stdout=log, stderr=log)

    def helm(self, *words: object, stdin: str = "") -> str:
        return output(PROGRAMS / "helm", "--kubeconfig", self.kubeconfig, *words, env=self.environment, input=stdin)

    def kubectl(self, *words: object, stdin: str = "") -> str:
        return output(PROGRAMS / "kubectl", "--kubeconfig", self.kubeconfig, *words, env=self.environment, input=stdin)

    def call(self, method: str, path: str, body: Object | None = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        with closing(http.client.HTTPSConnection(*API, context=self.tls, timeout=30)) as connection:
            connection.request(method, path, json.dumps(body) if body else None, {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise (Gone if response.status in (404, 409) else Failed)(f"{method} {path}: {response.status} {text}")
        return json.loads(text) if text.startswith("{") else text

    def answers(self, path: str) -> bool:
        try:
            return bool(self.call("GET", path))
        except (OSError, Failed):
            return False

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.call("GET", f"{CORE}/secrets/{name}")["data"].items()}
