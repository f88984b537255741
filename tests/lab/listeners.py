"""Named listeners, and the settings that declare them to ottla and to Apache Kafka."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from lab.credentials import STORE_PASSWORD, Authority, Issuer
from lab.ports import free_port

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")
MODULES = "org.apache.kafka.common.security"


@dataclass
class Listener:
    name: str
    protocol: str
    #: Without the prefix `listener.name.NAME.`.
    settings: dict[str, object] = field(default_factory=dict)
    port: int = field(default_factory=free_port)
    #: The port that clients are told, if it is another.
    advertised: int | None = None
    host: str = "127.0.0.1"

    @property
    def address(self) -> str:
        return f"{self.host}:{self.advertised or self.port}"


def listening(listeners: Sequence[Listener], quorum: Listener | None = None) -> list[str]:
    """The settings of these listeners."""
    every = [*listeners, *([quorum] if quorum else [])]
    return ["listeners=" + ",".join(f"{one.name}://{one.host}:{one.port}" for one in every),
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
