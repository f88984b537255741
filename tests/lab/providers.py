"""Real identity providers, each with one client and a few people: npm's `oidc-provider`, and Keycloak."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from lab import CLIENTS, WORK
from lab.install import KEYCLOAK
from lab.monitoring import get
from lab.server import Server

if TYPE_CHECKING:
    from playwright.sync_api import Page

CLIENT, SECRET, PASSWORD = "ottla", "the-secret-of-the-client", "the-same-for-all"


@dataclass(frozen=True)
class Registration:
    #: The address of a proxy through which nodes and browsers reach the provider, if there is one.
    address: str | None
    redirects: list[str]
    token_seconds: int
    #: The groups of each person, whose email address is NAME@corp.example.
    people: dict[str, list[str]]
    #: Those to whom Keycloak refuses offline access.
    online: tuple[str, ...] = ()


class Provider(Server):
    #: The path of the issuer, and the part of `lab.install` that the provider needs.
    path: str
    part: str

    def __init__(self, data: Path, registration: Registration) -> None:
        super().__init__(data)
        self.registration = registration
        self.issuer = f"http://{registration.address or self.bootstrap}{self.path}"

    def answers(self) -> bool:
        return get(self.bootstrap, f"{self.path}/.well-known/openid-configuration")[0] == 200

    def sign_in(self, page: "Page", person: str) -> None:
        """Fills the provider's forms until the tab has left them. A tab with a session at the provider sees fewer forms, or none."""
        while page.url.startswith(self.issuer):
            for field, value in ("login", person), ("username", person), ("password", PASSWORD):
                if page.locator(f"input[name={field}]:visible").count():
                    page.fill(f"input[name={field}]", value)
            with page.expect_navigation():
                page.locator("[type=submit]").first.click()


class OidcProvider(Provider):
    """It gives a refresh token only to `ottla login`, so the console's page visits it again for each token."""

    kind, path, part = "oidc-provider", "", "oidc-provider"

    def command(self) -> list[str]:
        # Node looks for packages beside the script.
        script = shutil.copy(CLIENTS / "provider/provider.mjs", WORK / self.part)
        given = self.registration
        return ["node", str(script), json.dumps({"port": self.port, "issuer": self.issuer, "client": CLIENT, "secret": SECRET,
                                                 "redirects": given.redirects, "tokenSeconds": given.token_seconds, "people": given.people})]


class Keycloak(Provider):
    """It is set up as docs/company-login.md says, and its refresh tokens rotate."""

    kind, path, part = "Keycloak", "/realms/corp", "keycloak"

    def realm(self) -> dict[str, object]:
        given = self.registration
        mapper = {"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
                  "config": {"claim.name": "groups", "full.path": "true", "id.token.claim": "true"}}
        client = {"clientId": CLIENT, "secret": SECRET, "redirectUris": given.redirects, "protocolMappers": [mapper],
                  "attributes": {"pkce.code.challenge.method": "S256"}}
        users = [{"username": name, "enabled": True, "email": f"{name}@corp.example", "emailVerified": True, "firstName": name, "lastName": "Test",
                  "groups": groups, "realmRoles": [] if name in given.online else ["offline_access"],
                  "credentials": [{"type": "password", "value": PASSWORD}]}
                 for name, groups in given.people.items()]
        names = {group.removeprefix("/") for groups in given.people.values() for group in groups}
        return {"realm": "corp", "enabled": True, "accessTokenLifespan": given.token_seconds, "revokeRefreshToken": True,
                "groups": [{"name": name} for name in sorted(names)], "users": users, "clients": [client]}

    def prepare(self) -> None:
        shutil.copytree(KEYCLOAK, self.data)
        (self.data / "data/import").mkdir(parents=True)
        (self.data / "data/import/realm.json").write_text(json.dumps(self.realm()))
        self.env["JAVA_OPTS_APPEND"] = "-XX:TieredStopAtLevel=1"

    def command(self) -> list[str]:
        return [str(self.data / "bin/kc.sh"), "start-dev", "--import-realm", f"--http-host={self.host}", f"--http-port={self.port}"]
