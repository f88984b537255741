"""Three nodes from `ottla cluster init` with a real identity provider, and a person with a browser and a command line."""

import os
import shlex
import subprocess
import urllib.parse
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser

from lab.binaries import binary, environment
from lab.console.browser import Tab, console
from lab.node import Node
from lab.ports import free_port
from lab.proof import check, output, wait_for
from lab.providers import CLIENT, SECRET, Keycloak, OidcProvider, Provider

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
TOKEN_SECONDS = 14


def chosen_providers() -> list[type[Provider]]:
    names = os.environ.get("PROVIDERS", "oidc-provider Keycloak").split()
    kinds: list[type[Provider]] = [kind for kind in (OidcProvider, Keycloak) if kind.kind in names]
    check(len(kinds) == len(names), f"PROVIDERS has an unknown name: {names}")
    return kinds


class Company:
    provider: Provider
    #: The console that a new tab opens.
    url: str

    def __init__(self, home: Path) -> None:
        self.home, self.files = home, home / "prod"
        self.http_port, port = free_port(), free_port()
        self.nodes = [Node(home / host, host=host, port=port, options=["--data", str(home / host)]) for host in HOSTS]
        self.variables = environment() | {"XDG_CONFIG_HOME": str(home / "config"), "BROWSER": "true"}
        del self.variables["OTTLA_PROFILE"]

    def ottla(self, *words: object, stdin: str = "") -> str:
        return output(binary(), *words, input=stdin, env=self.variables, cwd=self.home)

    def as_admin(self, line: str) -> str:
        return self.ottla(*shlex.split(line), "--command-config", self.files / "admin.properties")

    def init(self, *flags: str) -> str:
        """Returns the steps that the command prints."""
        (self.home / "client.secret").write_text(f"{SECRET}\n")
        port = self.nodes[0].port
        steps = self.ottla("cluster", "init", "prod", *HOSTS, "--port", port, "--quorum-port", port + 1, "--http-port", self.http_port,
                           "--oidc-issuer", self.provider.issuer, "--oidc-client-id", CLIENT, "--oidc-secret-file", "client.secret",
                           "--oidc-allow", "groups=/kafka", *flags)
        for node in self.nodes:
            node.file = self.files / node.host / "server.properties"
        return steps

    def start_nodes(self) -> None:
        down = [node for node in self.nodes if not node.is_running]
        for node in down:
            node.launch()
        for node in down:
            wait_for(f"the start of {node.host}", lambda: "listening on" in node.said() or not node.is_running)
            check(node.is_running, node.tail())
        self.as_admin("cluster health --wait --brokers 3")

    @contextmanager
    def tab(self, browser: Browser) -> Iterator[Tab]:
        with console(browser, "") as tab:
            tab.url = self.url
            # The pages of oidc-provider ask for a font from the internet.
            tab.page.route(lambda url: urllib.parse.urlparse(url).hostname not in HOSTS, lambda route: route.fulfill(body=""))
            yield tab
            # The browser logs each call that a node refuses or that finds one away.
            tab.errors[:] = [error for error in tab.errors if not error.startswith("Failed to load resource")]

    def press_sign_in(self, tab: Tab, person: str) -> None:
        with tab.page.expect_navigation():
            tab.click("Sign in with your company's login")
        self.provider.sign_in(tab.page, person)

    def log_in(self, tab: Tab, person: str, *words: str, is_pasted: bool = True) -> str:
        """Runs `ottla login`, follows each address that it prints, and returns all that it has said."""
        line = [binary(), "login", *words, *(["--no-browser"] if is_pasted else [])]
        said = ""
        with subprocess.Popen(line, env=self.variables, cwd=self.home, text=True, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as command:
            try:
                assert command.stdin and command.stderr
                for text in command.stderr:
                    said += text
                    if not text.startswith("http://"):
                        continue
                    tab.page.goto(text.strip())
                    self.provider.sign_in(tab.page, person)
                    if is_pasted:
                        tab.says("Give it to nobody else")
                        print(tab.page.input_value("textarea"), file=command.stdin, flush=True)
                    else:
                        tab.click("Continue")
                        tab.says("You are signed in")
            finally:
                command.kill()
        check(f"signed in as {person}@corp.example" in said, f"`ottla login` says: {said}")
        return said
