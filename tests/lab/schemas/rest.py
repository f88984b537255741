"""Calls of the schema registry's REST API, without a client library."""

import http.client
import json
from contextlib import closing
from typing import Any

from lab.proof import PATIENCE, check


def call(address: str, path: str, body: object = None) -> tuple[int, Any]:
    """Sends a GET, or a POST if there is a body. Returns the status and the JSON, or 0 and the reason if there is no whole answer."""
    try:
        with closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
            if body is None:
                connection.request("GET", path)
            else:
                connection.request("POST", path, json.dumps(body), {"Content-Type": "application/vnd.schemaregistry.v1+json"})
            response = connection.getresponse()
            return response.status, json.loads(response.read())
    except (OSError, http.client.HTTPException) as error:
        return 0, repr(error)


def ask(address: str, path: str, body: object = None) -> Any:
    """Makes a call that must succeed."""
    status, answer = call(address, path, body)
    check(status == 200, f"{address}{path} answered {status}: {answer}")
    return answer


def all_versions(address: str) -> list[Any]:
    versions: list[Any] = []
    while page := ask(address, f"/schemas?offset={len(versions)}"):
        versions += page
    return versions
