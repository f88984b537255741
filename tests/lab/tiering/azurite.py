"""Microsoft's emulator of Azure Blob Storage on the loopback interface, with an account and a key of its own."""

import base64
import hmac
import http.client
import secrets
from collections.abc import Mapping
from contextlib import closing
from email.utils import formatdate
from pathlib import Path
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from lab.install import AZURITE, install
from lab.proof import PATIENCE, check
from lab.server import Server
from lab.tiering.stores import BUCKET

ACCOUNT = "proofs"


class Azurite(Server):
    """A server with one container, and a small client for it that shares no code with ottla's."""

    kind = "Azurite"

    def __init__(self, data: Path) -> None:
        self.url, self.key = f"az://{BUCKET}", base64.b64encode(secrets.token_bytes(64)).decode()
        super().__init__(data, env={"AZURITE_ACCOUNTS": f"{ACCOUNT}:{self.key}"})
        install("azurite")

    def prepare(self) -> None:
        self.data.mkdir(parents=True, exist_ok=True)

    def command(self) -> list[str]:
        return ["node", str(AZURITE / "blob/main.js"), "--blobHost", self.host, "--blobPort", str(self.port), "--location", str(self.data),
                "--disableTelemetry", "--skipApiVersionCheck", "--silent"]

    def answers(self) -> bool:
        """The server counts as started once it has created the container."""
        try:
            self.call("PUT", "", query={"restype": "container"})
        except OSError:
            return False
        return True

    def node_settings(self) -> list[str]:
        return [f"remote.storage.url={self.url}/ottla", f"remote.storage.endpoint=http://{self.bootstrap}/{ACCOUNT}",
                f"remote.storage.access.key={ACCOUNT}", f"remote.storage.secret.key={self.key}"]

    def call(self, method: str, key: str, body: bytes = b"", query: Mapping[str, str] | None = None) -> bytes:
        """Sends a request with Shared Key authorization. Content-Length is the third of the eleven standard headers that are signed."""
        path, parameters = quote(f"/{ACCOUNT}/{BUCKET}/{key}".rstrip("/")), sorted((query or {}).items())
        headers = {"x-ms-blob-type": "BlockBlob", "x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        signed = [method, "", "", str(len(body) or ""), *[""] * 8, *map(":".join, headers.items()), f"/{ACCOUNT}{path}", *map(":".join, parameters)]
        signature = hmac.digest(base64.b64decode(self.key), "\n".join(signed).encode(), "sha256")
        headers["authorization"] = f"SharedKey {ACCOUNT}:{base64.b64encode(signature).decode()}"
        with closing(http.client.HTTPConnection(*self.address, timeout=PATIENCE)) as connection:
            connection.request(method, f"{path}?{urlencode(parameters)}".rstrip("?"), body or None, headers)
            response = connection.getresponse()
            answer = response.read()
        check(response.status < 300, f"Azurite answered {method} {key} with {response.status}: {answer[:300]!r}")
        return answer

    def keys(self, prefix: str) -> dict[str, str]:
        page = ElementTree.fromstring(self.call("GET", "", query={"restype": "container", "comp": "list", "prefix": prefix}))
        check(not page.findtext("NextMarker"), f"the objects below {prefix} do not fit into one listing")
        return {blob.findtext("Name", ""): blob.findtext("Properties/Etag", "") for blob in page.iterfind("Blobs/Blob")}

    def get(self, key: str) -> bytes:
        return self.call("GET", key)

    def put(self, key: str, body: bytes) -> None:
        self.call("PUT", key, body)
