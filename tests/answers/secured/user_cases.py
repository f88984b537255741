"""Good and bad requests of the APIs that keep SCRAM users, sent by the super user; and of the two APIs of a login."""

import hashlib

from answers.secured.people import ADMIN, Json
from answers.secured.stage import Stage, encoded, plain

SHA_256, SHA_512 = 1, 2


def upsertion(name: str, mechanism: int = SHA_256, iterations: int = 4096, **more: str) -> Json:
    salted = hashlib.pbkdf2_hmac("sha512" if mechanism == SHA_512 else "sha256", b"password", b"salt", 1)
    return {"name": name, "mechanism": mechanism, "iterations": iterations, "salt": encoded(b"salt"),
            "saltedPassword": encoded(salted), **more}


def deletion(name: str, mechanism: int = SHA_256) -> Json:
    return {"name": name, "mechanism": mechanism}


def describe(stage: Stage, v: int) -> None:
    stage.must(51, 0, {"upsertions": [upsertion("ann"), upsertion("bob", SHA_512, 8192)]})
    stage.must(51, 0, {"upsertions": [upsertion("ann", SHA_512, 5000)]})
    stage.settle()
    stage.one("null", {"users": None})
    for names in ([], ["ann"], ["ann", "bob"], ["ann", "unknown"], ["ann", "ann", "bob"], ["unknown", "unknown"], [""]):
        stage.one(f"users {names}", {"users": [{"name": name} for name in names]})


def alter(stage: Stage, v: int) -> None:
    changes: dict[str, tuple[list[Json], list[Json]]] = {
        "new": ([upsertion("cid")], []),
        "again": ([upsertion("cid", iterations=4097)], []),
        "the other mechanism": ([upsertion("cid", SHA_512)], []),
        "both mechanisms at once": ([upsertion("dan"), upsertion("dan", SHA_512)], []),
        "twice": ([upsertion("eve")] * 2, []),
        "odd signs": ([upsertion("a=b,c dé")], []),
        "empty name": ([upsertion("")], []),
        "empty salt": ([upsertion("saltless", salt="")], []),
        "empty password": ([upsertion("wordless", saltedPassword="")], []),
        "a password of another length": ([upsertion("short", saltedPassword=encoded(b"short"))], []),
        **{f"mechanism {code}": ([upsertion("odd", code)], []) for code in (0, 3, -1)},
        **{f"{count} iterations of {mechanism}": ([upsertion(f"count {count} x", mechanism, count)], [])
           for count in (-1, 0, 4095, 16384, 16385) for mechanism in (SHA_256, SHA_512)},
        "a good user and a bad one": ([upsertion("good"), upsertion("bad", iterations=1)], []),
        "good and bad of one user": ([upsertion("half"), upsertion("half", SHA_512, 1)], []),
        "set and delete": ([upsertion("cid")], [deletion("cid")]),
        "set one mechanism, delete the other": ([upsertion("cid")], [deletion("cid", SHA_512)]),
        "delete twice": ([], [deletion("cid")] * 2),
        "delete both mechanisms": ([], [deletion("cid"), deletion("cid", SHA_512)]),
        "delete": ([], [deletion("good")]),
        "delete again": ([], [deletion("good")]),
        "delete a mechanism that the user has not": ([], [deletion("bob")]),
        "delete the empty name": ([], [deletion("")]),
        "delete mechanism 0": ([], [deletion("cid", 0)]),
        "nothing": ([], []),
    }
    for label, (upsertions, deletions) in changes.items():
        stage.one(label, {"upsertions": upsertions, "deletions": deletions})
    stage.settle()
    stage.note("what is kept", stage.must(50, 0, {"users": None}))


def login(stage: Stage, v: int) -> None:
    """Each case is a connection: its steps, and then whether it is served."""
    def handshake(mechanism: str) -> tuple[int, int, Json]:
        return 17, 1, {"mechanism": mechanism}

    def token(request: Json) -> tuple[int, int, Json]:
        return 36, v, request

    greeting, good = handshake("PLAIN"), token(plain(ADMIN))
    cases = {
        "right": [greeting, good],
        "versions first": [(18, 0, {}), greeting, good],
        "as oneself": [greeting, token(plain(ADMIN, acting_as=ADMIN))],
        "as another": [greeting, token(plain("nobody", acting_as=ADMIN))],
        "wrong password": [greeting, token(plain(ADMIN, "wrong"))],
        "empty password": [greeting, token(plain(ADMIN, ""))],
        "unknown user": [greeting, token(plain("unknown"))],
        "no token": [greeting, token({"authBytes": ""})],
        "a token of one part": [greeting, token({"authBytes": encoded(b"admin")})],
        "no handshake": [good],
        "handshake alone": [greeting],
        "two handshakes": [greeting, greeting],
        "unknown mechanism": [handshake("FUNNY")],
        "a mechanism that is off": [handshake("SCRAM-SHA-256")],
        "a mechanism in lower case": [handshake("plain")],
        "again": [greeting, good, greeting, good],
        "again as another": [greeting, good, greeting, token(plain("nobody"))],
    }
    for label, steps in cases.items():
        told: Json = {}
        for place, (key, version, request) in enumerate([*steps, (60, 0, {})]):
            answer = stage.send(stage.own(label), key, version, request)
            told[f"step {place}"] = {"errorCode": answer["errorCode"]} if key in (18, 60) and "closed" not in answer else answer
            if "closed" in answer:
                break
        stage.note(label, told)


def without_sasl(stage: Stage, v: int) -> None:
    stage.one("on a plain listener", {"mechanism": "PLAIN"} if stage.key == 17 else plain(ADMIN))
    stage.note("served afterwards", stage.ask(60, 0, {}).get("errorCode"))


CASES = {50: describe, 51: alter, 36: login}
