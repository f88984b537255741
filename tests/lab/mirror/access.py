"""The logins, ACLs and quotas of a move between two clusters with SASL_SSL and an authorizer."""

import base64
import gzip
import json
import secrets
import subprocess
from pathlib import Path

from lab.binaries import binary, environment
from lab.credentials import STORE_PASSWORD, Authority
from lab.flows import Login
from lab.listeners import AUTHORIZER, MODULES, Listener, pem, sasl
from lab.mirror.site import Site
from lab.proof import check, output

#: The nodes and the proof itself use the plaintext listener, where everybody is a super user.
SECURED = [AUTHORIZER, "super.users=User:ANONYMOUS;User:admin", "inter.broker.listener.name=PLAINTEXT"]
MECHANISM = "SCRAM-SHA-512"


def secured_address(site: Site) -> str:
    return ",".join(node.listeners[0].address for node in site.nodes)


def listed(site: Site, noun: str) -> set[str]:
    """A cluster's entries of the kind `acl` or `quota`."""
    return {json.dumps(entry, sort_keys=True) for entry in site.json(noun, "list")[f"{noun}s"]}


class Access:
    def __init__(self, work: Path) -> None:
        self.work, self.authority = work, Authority(work / "authority")
        self.identity = self.authority.identity("broker")
        self.passwords: dict[str, str] = {}

    def listeners(self) -> list[Listener]:
        return [Listener("CLIENTS", "SASL_SSL", {**pem(self.authority, self.identity), **sasl()})]

    def password(self, user: str) -> str:
        return self.passwords.setdefault(user, secrets.token_hex(12))

    def create_user(self, site: Site, user: str) -> None:
        site.run("user", "create", user, "--new-mechanism", MECHANISM, stdin=self.password(user))

    def login(self, user: str) -> Login:
        return {"protocol": "SASL_SSL", "authority": str(self.authority.certificate), "mechanism": MECHANISM, "user": user,
                "password": self.password(user)}

    def properties(self, user: str, password_of: str = "") -> Path:
        """A client properties file as Java applications have it."""
        path = self.work / f"{password_of or user}.properties"
        path.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism={MECHANISM}\nssl.truststore.type=PKCS12\n"
                        f"ssl.truststore.location={self.authority.truststore()}\nssl.truststore.password={STORE_PASSWORD}\n"
                        f'sasl.jaas.config={MODULES}.scram.ScramLoginModule required username="{user}" '
                        f'password="{self.password(password_of or user)}";\n')
        return path

    def produce(self, site: Site, user: str, topic: str, lines: str) -> subprocess.CompletedProcess[str]:
        return site.attempt("produce", topic, "-p", 0, "--command-config", self.properties(user), stdin=lines, bootstrap=secured_address(site))

    def check_fenced(self, site: Site, user: str, topic: str) -> None:
        done = self.produce(site, user, topic, "fenced\n")
        check(done.returncode == 1 and "AUTHORIZATION_FAILED" in done.stderr, f"{user} is not denied writing to {topic}: {done.stderr}")

    def check_nothing_leaks(self, site: Site, mirror: str) -> None:
        """No password appears as text, Base64, hexadecimal or a list of bytes in what the nodes and the commands have printed."""
        self.create_user(site, "admin")
        for words in (["list"], ["list", "--json"], ["status", mirror, "--partitions"]):
            site.attempt("mirror", *words)
        texts = {"the output of a command": "".join(site.transcript)}
        for node in site.nodes:
            texts[f"the log of node {node.number}"] = node.log.read_text(errors="replace")
            files = [path for path in (node.data / "raft").rglob("[0-9]*") if path.suffix in (".log", ".snapshot")]
            for form in ("table", "json"):
                texts[f"the {form} dump of node {node.number}"] = dump = output(binary(), "log", "dump", "--records", "--output", form, *files)
                check(mirror in dump, f"the {form} dump of node {node.number} does not show the mirror")
            bundle = self.work / f"bundle-{node.number}.tar.gz"
            output(binary(), "debug", "bundle", bundle, "--http", node.options[node.options.index("--http") + 1], "--user", "admin",
                   env={**environment(), "OTTLA_PASSWORD": self.password("admin")})
            texts[f"the debug bundle of node {node.number}"] = gzip.decompress(bundle.read_bytes()).decode(errors="replace")
        for owner, password in {**self.passwords, "the trust store": STORE_PASSWORD}.items():
            raw = password.encode()
            forms = [password, raw.hex(), ",".join(map(str, raw)), ", ".join(map(str, raw)),
                     *(base64.b64encode(raw[shift:]).decode()[:-4] for shift in range(3))]
            for place, text in texts.items():
                check(not any(form in text for form in forms), f"{place} contains the password of {owner}")
