"""One broker with an authorizer and secured listeners: ottla, or Apache Kafka, from the same settings."""

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from common import ROOT
from credentials import STORE_PASSWORD, Authority, Issuer

from broker import Broker, binary, free_port

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")
MODULES = "org.apache.kafka.common.security"
TAKEN: set[int] = set()


def new_port() -> int:
    """As `free_port`, but never one that was given before and is not in use yet."""
    while {port := free_port(), port + 1} & TAKEN:
        pass
    TAKEN.update((port, port + 1))
    return int(port)


@dataclass
class Listener:
    name: str
    protocol: str
    #: Without the prefix `listener.name.NAME.`.
    settings: dict[str, object] = field(default_factory=dict)
    port: int = field(default_factory=new_port)
    #: The port that clients are told, if it is another.
    advertised: int | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.advertised or self.port}"


def listening(listeners: Sequence[Listener], quorum: Listener | None = None) -> list[str]:
    """The settings of these listeners."""
    every = [*listeners, *([quorum] if quorum else [])]
    return ["listeners=" + ",".join(f"{one.name}://127.0.0.1:{one.port}" for one in every),
            "advertised.listeners=" + ",".join(f"{one.name}://{one.address}" for one in listeners),
            "listener.security.protocol.map=" + ",".join(f"{one.name}:{one.protocol}" for one in every),
            *(f"listener.name.{one.name.lower()}.{name}={value}" for one in every for name, value in one.settings.items())]


def pem(authority: Authority, identity: Path) -> dict[str, object]:
    return {"ssl.keystore.type": "PEM", "ssl.keystore.location": identity,
            "ssl.truststore.type": "PEM", "ssl.truststore.location": authority.certificate}


def pkcs12(authority: Authority, identity: Path) -> dict[str, object]:
    return {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": authority.keystore(identity), "ssl.keystore.password": STORE_PASSWORD,
            "ssl.truststore.type": "PKCS12", "ssl.truststore.location": authority.truststore(), "ssl.truststore.password": STORE_PASSWORD}


def sasl(passwords: dict[str, str] | None = None, issuer: Issuer | None = None) -> dict[str, object]:
    """SCRAM; PLAIN for these users; OAUTHBEARER for the tokens of this issuer."""
    modules = dict.fromkeys(SCRAM, "scram.ScramLoginModule required")
    settings: dict[str, object] = {}
    if passwords:
        modules["PLAIN"] = "plain.PlainLoginModule required " + " ".join(f'user_{user}="{word}"' for user, word in passwords.items())
    if issuer:
        modules["OAUTHBEARER"] = "oauthbearer.OAuthBearerLoginModule required"
        settings = {"oauthbearer.sasl.server.callback.handler.class": f"{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler",
                    "sasl.oauthbearer.jwks.endpoint.url": f"file:{issuer.keys}", "sasl.oauthbearer.clock.skew.seconds": 0,
                    "sasl.oauthbearer.expected.audience": Issuer.AUDIENCE, "sasl.oauthbearer.expected.issuer": Issuer.NAME}
    return {**settings, "sasl.enabled.mechanisms": ",".join(modules),
            **{f"{mechanism.lower()}.sasl.jaas.config": f"{MODULES}.{module};" for mechanism, module in modules.items()}}


class Secured(Broker):  # type: ignore[misc]
    """`bootstrap` is one more listener, without authentication: whoever comes there is a super user, as `admin` is."""

    def __init__(self, kind: str, data: Path, listeners: Sequence[Listener], config: Sequence[str] = ()) -> None:
        super().__init__(data, [AUTHORIZER, "super.users=User:ANONYMOUS;User:admin", "inter.broker.listener.name=PLAINTEXT",
                                "group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false", *config])
        self.kind, self.listeners, self.port = kind, listeners, new_port()
        self.bootstrap = f"127.0.0.1:{self.port}"

    def command(self) -> list[str]:
        listeners = [Listener("PLAINTEXT", "PLAINTEXT", port=self.port), *self.listeners]
        if self.kind == "kafka":
            config = listening(listeners, Listener("CONTROLLER", "PLAINTEXT", port=self.port + 1))
            return [str(ROOT / "tests/interop/lib/kafka-broker"), str(self.port), str(self.data), "num.network.threads=1", *config, *self.config]
        return [binary(), "node", "start", "--data", str(self.data), "--http", "off",
                *(f"--config={pair}" for pair in [*listening(listeners), *self.config])]

    def environment(self) -> dict[str, str]:
        environment: dict[str, str] = super().environment()
        # Apache Kafka reads keys only from addresses that a property of its JVM names.
        urls = {str(url) for one in self.listeners if (url := one.settings.get("sasl.oauthbearer.jwks.endpoint.url"))}
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={','.join(urls)}"
        return {**environment, "JDK_JAVA_OPTIONS": f"{os.environ.get('JDK_JAVA_OPTIONS', '')} {allowed}"} if urls else environment
