"""Gives a server the listeners of production: TLS, which replication uses too, and TLS with logins and ACLs."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.credentials import Authority
from lab.listeners import AUTHORIZER, MODULES, Listener, pem, sasl
from lab.proof import workdir

from .servers import Broker, eventually

PLAIN = "PLAINTEXT"
TLS = "SSL"
LOGIN = "SASL_SSL"
USER = "bench"
PASSWORD = "bench-password"
MECHANISM = "SCRAM-SHA-512"


@dataclass
class Secured:
    """A running server. Each of its listeners has the name of its protocol. The ACLs apply only to the user who logs in."""

    server: Broker
    authority: Path

    def listeners(self, protocol: str) -> list[Listener]:
        return [one for member in self.server.members for one in member.listeners if one.protocol == protocol]

    def addresses(self, protocol: str) -> str:
        return self.server.addresses if protocol == PLAIN else ",".join(one.address for one in self.listeners(protocol))

    def add_user(self) -> None:
        password = self.server.home / "password"
        password.write_text(PASSWORD)
        eventually("a user", lambda: self.server.admin("user", "create", USER, "--new-password-file", password, "--new-mechanism", MECHANISM))
        # The names of all topics and groups begin with this letter.
        self.server.admin("acl", "add", "--allow", USER, "--producer", "--consumer", "--prefixed", "--topic", "t", "--group", "t")

    def librdkafka_settings(self, protocol: str) -> list[str]:
        login = [f"sasl.mechanism={MECHANISM}", f"sasl.username={USER}", f"sasl.password={PASSWORD}"]
        return [f"security.protocol={protocol}", f"ssl.ca.location={self.authority}", *(login if protocol == LOGIN else [])]

    def java_login(self) -> list[str]:
        return [f"security.protocol={LOGIN}", "ssl.truststore.type=PEM", f"ssl.truststore.location={self.authority}", f"sasl.mechanism={MECHANISM}",
                f'sasl.jaas.config={MODULES}.scram.ScramLoginModule required username="{USER}" password="{PASSWORD}";']


@contextmanager
def secured(server: Broker) -> Iterator[Secured]:
    """Runs a server that has not been started yet."""
    with workdir(keep_on_failure=False) as directory:
        authority = Authority(directory / "authority")
        keys = pem(authority, authority.identity("broker"))
        server.each = lambda _: {"listeners": [Listener(TLS, TLS, keys), Listener(LOGIN, LOGIN, keys | sasl())]}
        server.config = [f"inter.broker.listener.name={TLS}", AUTHORIZER, "super.users=User:ANONYMOUS", "group.initial.rebalance.delay.ms=0",
                         f"offsets.topic.replication.factor={server.nodes}", "offsets.topic.num.partitions=50", *server.config]
        with server:
            yield Secured(server, authority.certificate)
