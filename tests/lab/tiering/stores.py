"""The object stores of the lab: a SeaweedFS on the loopback interface, and a directory.

A node that has no keys asks the cloud's metadata service for some. The settings made here therefore always include keys and an endpoint.
"""

import hashlib
import hmac
import http.client
import json
import secrets
import time
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Protocol
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from lab import WORK
from lab.install import install
from lab.ports import free_port
from lab.proof import PATIENCE, Failed, check
from lab.server import Server

BUCKET, REGION = "lab", "us-east-1"
#: For this long after its start, SeaweedFS delays some uploads and fails others.
WARM_UP_SECONDS = 17


class Store(Protocol):
    """The key of an object is its path below `url`."""

    url: str

    def node_settings(self) -> list[str]: ...

    def keys(self, prefix: str) -> dict[str, str]:
        """The keys that begin with `prefix`, each with a text that changes when the object is written again."""

    def get(self, key: str) -> bytes: ...


class Directory:
    def __init__(self, path: Path) -> None:
        path.mkdir(parents=True)
        self.path, self.url = path, f"file://{path}"

    def node_settings(self) -> list[str]:
        return [f"remote.storage.url={self.url}"]

    def keys(self, prefix: str) -> dict[str, str]:
        return {str(path.relative_to(self.path)): str(path.stat().st_mtime_ns) for path in (self.path / prefix).rglob("*") if path.is_file()}

    def get(self, key: str) -> bytes:
        return (self.path / key).read_bytes()


class SeaweedFS(Server):
    """An S3 server with one bucket, and a small client for it that shares no code with ottla's."""

    kind = "SeaweedFS"

    def __init__(self, data: Path) -> None:
        super().__init__(data)
        install("seaweedfs")
        self.url = f"s3://{BUCKET}"
        self.access_key, self.secret_key = secrets.token_hex(10), secrets.token_hex(20)
        self.ports = {"s3": self.port, "master": free_port(), "volume": free_port(), "filer": free_port()}

    def prepare(self) -> None:
        self.data.mkdir(parents=True, exist_ok=True)
        identity = {"name": "lab", "credentials": [{"accessKey": self.access_key, "secretKey": self.secret_key}], "actions": ["Admin"]}
        (self.data / "keys.json").write_text(json.dumps({"identities": [identity]}))

    def command(self) -> list[str]:
        ports = [word for part, port in self.ports.items() for word in (f"-{part}.port={port}", f"-{part}.port.grpc={port + 1}")]
        return [str(WORK / "seaweedfs/bin/weed"), "-logtostderr", "server", f"-dir={self.data}", f"-ip={self.host}", f"-ip.bind={self.host}",
                "-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=4096", "-volume.max=50",
                "-s3", f"-s3.config={self.data}/keys.json", "-s3.port.iceberg=0", *ports,
                *(f"-{part}.localSocket={self.data}/{part}.sock" for part in ("filer", "s3"))]

    def answers(self) -> bool:
        """The server counts as started once it has created the bucket and stored an object."""
        if time.monotonic() < self.began + WARM_UP_SECONDS:
            return False
        try:
            self.call("PUT", "", tolerated=409)
            self.put("ready", b"ready")
            self.delete("ready")
        except (OSError, Failed):
            return False
        return True

    def tail(self, lines: int = 20) -> str:
        """Leaves out the many lines of the level INFO."""
        return "\n".join([line for line in self.said().splitlines() if not line.startswith("I")][-lines:])

    def kill(self) -> None:
        super().kill()
        # No option moves these sockets into the data directory.
        for part, port in self.ports.items():
            Path(f"/tmp/seaweedfs-{part}-grpc-{port + 1}.sock").unlink(missing_ok=True)

    def node_settings(self, port: int | None = None) -> list[str]:
        """With `port`, the node reaches the store through a proxy."""
        return [f"remote.storage.url={self.url}/ottla", f"remote.storage.endpoint=http://{self.host}:{port or self.port}",
                f"remote.storage.region={REGION}", f"remote.storage.access.key={self.access_key}", f"remote.storage.secret.key={self.secret_key}"]

    def connect(self, port: int | None = None) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.host, port or self.port, timeout=PATIENCE)

    def request(self, connection: http.client.HTTPConnection, method: str, key: str, body: bytes = b"",
                query: Mapping[str, str] | None = None) -> http.client.HTTPResponse:
        """Sends a request with AWS Signature Version 4. The signature does not cover the body."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        path, parameters = quote(f"/{BUCKET}/{key}".rstrip("/")), urlencode(sorted((query or {}).items()), quote_via=quote)
        headers = {"host": self.bootstrap, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        canonical = "\n".join([method, path, parameters, *(f"{name}:{value}" for name, value in headers.items()), "", names, "UNSIGNED-PAYLOAD"])
        signature = f"AWS4{self.secret_key}".encode()
        for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"):
            signature = hmac.digest(signature, part.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={self.access_key}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        connection.request(method, f"{path}?{parameters}".rstrip("?"), body or None, headers)
        return connection.getresponse()

    def call(self, method: str, key: str, body: bytes = b"", query: Mapping[str, str] | None = None, tolerated: int = 0) -> bytes:
        with closing(self.connect()) as connection:
            response = self.request(connection, method, key, body, query)
            answer = response.read()
        check(response.status in (200, 204, tolerated), f"SeaweedFS answered {method} {key} with {response.status}: {answer[:300]!r}")
        return answer

    def keys(self, prefix: str) -> dict[str, str]:
        found, query = {}, {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.call("GET", "", query=query))
            for entry in page.iterfind("{*}Contents"):
                found[entry.findtext("{*}Key", "")] = entry.findtext("{*}ETag", "") + entry.findtext("{*}LastModified", "")
            if page.findtext("{*}IsTruncated") != "true":
                return found
            query["continuation-token"] = page.findtext("{*}NextContinuationToken", "")

    def get(self, key: str) -> bytes:
        return self.call("GET", key)

    def put(self, key: str, body: bytes) -> None:
        self.call("PUT", key, body)

    def delete(self, key: str) -> None:
        self.call("DELETE", key)
