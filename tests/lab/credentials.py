"""Certificates and signed tokens, made by `openssl` for one run."""

import base64
import json
import subprocess
import time
from pathlib import Path

from lab.install import need

DAY_S = 86_400
STORE_PASSWORD = "for-the-store"
ELLIPTIC = ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048")
SIGNING = """[ca]
default_ca = own
[own]
database = issued
new_certs_dir = .
certificate = authority.pem
private_key = authority.key
default_md = sha256
rand_serial = yes
unique_subject = no
policy = any
x509_extensions = leaf
[any]
organizationName = supplied
commonName = supplied
[leaf]
basicConstraints = CA:false
extendedKeyUsage = serverAuth, clientAuth
subjectAltName = IP:127.0.0.1, DNS:localhost
"""


def openssl(directory: Path, *words: str, stdin: bytes = b"") -> bytes:
    need("openssl")
    done = subprocess.run(["openssl", *words], cwd=directory, input=stdin, capture_output=True)
    if done.returncode:
        raise SystemExit(f"openssl {' '.join(words)}: {done.stderr.decode()}")
    return done.stdout


class Authority:
    """Signs certificates that serve a client, and a server on loopback."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.certificate = directory, directory / "authority.pem"
        directory.mkdir()
        (directory / "signing.cnf").write_text(SIGNING)
        (directory / "issued").touch()
        openssl(directory, "genpkey", *ELLIPTIC, "-out", "authority.key")
        openssl(directory, "req", "-x509", "-key", "authority.key", "-subj", "/CN=authority", "-days", "2", "-out", "authority.pem",
                "-addext", "keyUsage=critical,keyCertSign")

    def identity(self, name: str, key: tuple[str, ...] = ELLIPTIC, valid_s: int = DAY_S) -> Path:
        """One PEM file with a key and its certificate for `CN=name,O=tests`, which ends `valid_s` from now."""
        path = self.directory / f"{name}-{len(list(self.directory.iterdir()))}.pem"
        openssl(self.directory, "genpkey", *key, "-out", path.name)
        request = openssl(self.directory, "req", "-new", "-key", path.name, "-subj", f"/O=tests/CN={name}")
        start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + offset)) for offset in (-DAY_S, valid_s))
        certificate = openssl(self.directory, "ca", "-config", "signing.cnf", "-batch", "-notext", "-in", "/dev/stdin",
                              "-startdate", start, "-enddate", end, stdin=request)
        path.write_bytes(path.read_bytes() + certificate)
        return path

    def keystore(self, identity: Path) -> Path:
        """The same as PKCS12, under STORE_PASSWORD."""
        path = identity.with_suffix(".p12")
        openssl(self.directory, "pkcs12", "-export", "-in", identity.name, "-out", path.name, "-passout", f"pass:{STORE_PASSWORD}")
        return path

    def truststore(self) -> Path:
        """PKCS12 as Java's keytool writes it: Java trusts no certificate that lacks keytool's mark."""
        path = self.directory / "authority.p12"
        if not path.exists():
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", self.certificate, "-keystore", path, "-storetype", "PKCS12",
                            "-storepass", STORE_PASSWORD], check=True, capture_output=True)
        return path


class Issuer:
    """Signs JSON web tokens by RS256; `keys` is its JWKS file. All issuers call their key the same."""

    NAME, AUDIENCE = "tests", "brokers"

    def __init__(self, directory: Path) -> None:
        self.directory, self.keys = directory, directory / "jwks.json"
        directory.mkdir()
        openssl(directory, "genpkey", *RSA, "-out", "issuer.key")
        modulus = bytes.fromhex(openssl(directory, "rsa", "-in", "issuer.key", "-noout", "-modulus").decode().partition("=")[2])
        self.keys.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "first", "use": "sig", "alg": "RS256", "n": encode(modulus), "e": "AQAB"}]}))

    def token(self, subject: str, valid_s: int = DAY_S, audience: str = AUDIENCE, issuer: str = NAME) -> str:
        now = int(time.time())
        claims = {"sub": subject, "iss": issuer, "aud": audience, "iat": now - DAY_S, "exp": now + valid_s}
        signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "typ": "JWT", "kid": "first"}, claims))
        return f"{signed}.{encode(openssl(self.directory, 'dgst', '-sha256', '-sign', 'issuer.key', stdin=signed.encode()))}"


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
