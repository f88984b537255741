"""Good and bad requests of the APIs that keep quotas, sent by the super user. No quota is low enough to be felt."""

from answers.secured.people import Json
from answers.secured.stage import Stage

EXACT, DEFAULT, NAMED = range(3)
MUCH = 1_000_000_000


def entity(**parts: str | None) -> list[Json]:
    """`client_id` is `client-id`; None is the default."""
    return [{"entityType": kind.replace("_", "-"), "entityName": name} for kind, name in parts.items()]


def change(of: list[Json], **rates: float | str | None) -> Json:
    """An AlterClientQuotas request; None removes."""
    return {"validateOnly": False, "entries": [{"entity": of, "ops": [
        {"key": key, "value": 0 if value is None else value, "remove": value is None} for key, value in rates.items()]}]}


def brief(answer: Json) -> Json:
    """The same with a line for each entity, and without the one of the table."""
    def line(entry: Json) -> str:
        parts = sorted(f"{part['entityType']}={part['entityName']}" for part in entry["entity"])
        rates = sorted(f"{rate['key']}={rate['value']}" for rate in entry.get("values", []))
        return " ".join([*parts, *rates, *([f"error {entry['errorCode']}"] if "errorCode" in entry else [])])

    entries = answer["entries"]
    return {**answer, "entries": entries and [line(entry) for entry in entries if entry["entity"] != entity(user="listed")]}


def everything(stage: Stage) -> Json:
    stage.settle()
    return stage.must(48, 1, {"components": [], "strict": False})


def clear(stage: Stage) -> None:
    for entry in everything(stage)["entries"]:
        if entry["entity"] != entity(user="listed"):
            stage.must(49, 1, change(entry["entity"], **{rate["key"]: None for rate in entry["values"]}))


def describe(stage: Stage, v: int) -> None:
    for user in ("ann", None):
        stage.must(49, 1, change(entity(user=user), producer_byte_rate=MUCH, request_percentage=5000.5))
        for client in ("app", None):
            stage.must(49, 1, change(entity(user=user, client_id=client), consumer_byte_rate=MUCH))
    for client in ("app", None):
        stage.must(49, 1, change(entity(client_id=client), controller_mutation_rate=MUCH))
    for address in ("10.1.2.3", None):
        stage.must(49, 1, change(entity(ip=address), connection_creation_rate=MUCH))
    stage.settle()
    filters: dict[str, list[tuple[str, int, str | None]]] = {
        "nothing": [],
        "a user": [("user", EXACT, "ann")],
        "an unknown user": [("user", EXACT, "bob")],
        "the empty user": [("user", EXACT, "")],
        "the default user": [("user", DEFAULT, None)],
        "any user": [("user", NAMED, None)],
        "a client": [("client-id", EXACT, "app")],
        "the default client": [("client-id", DEFAULT, None)],
        "any client": [("client-id", NAMED, None)],
        "a user's client": [("user", EXACT, "ann"), ("client-id", EXACT, "app")],
        "a user's default client": [("client-id", DEFAULT, None), ("user", EXACT, "ann")],
        "any client of any user": [("user", NAMED, None), ("client-id", NAMED, None)],
        "an address": [("ip", EXACT, "10.1.2.3")],
        "an address that is none": [("ip", EXACT, "not an address")],
        "the default address": [("ip", DEFAULT, None)],
        "any address": [("ip", NAMED, None)],
        "an address and a user": [("ip", NAMED, None), ("user", NAMED, None)],
        "a type twice": [("user", EXACT, "ann"), ("user", EXACT, "bob")],
        "unknown type": [("group", NAMED, None)],
        "empty type": [("", NAMED, None)],
        "exact without a name": [("user", EXACT, None)],
        "default with a name": [("user", DEFAULT, "ann")],
        "any with a name": [("user", NAMED, "ann")],
        "unknown kind of match": [("user", 9, None)],
    }
    for label, parts in filters.items():
        components = [{"entityType": kind, "matchType": how, "match": name} for kind, how, name in parts]
        for strict in (False, True):
            stage.one(label + ", strictly" * strict, {"components": components, "strict": strict}, shape=brief)
    clear(stage)


def alter(stage: Stage, v: int) -> None:
    def one(label: str, request: Json) -> None:
        stage.one(label, request, shape=brief)

    ann, address = entity(user="ann"), entity(ip="10.1.2.3")
    entities = {
        "a user": ann, "the default user": entity(user=None), "a client": entity(client_id="app"),
        "both": entity(user="ann", client_id="app"), "both by default": entity(user=None, client_id=None),
        "the empty user": entity(user=""), "the empty client": entity(client_id=""),
        "a user with odd signs": entity(user="CN=a b,O=%/*"), "a user called as the default is": entity(user="<default>"),
        "no entity": [], "unknown type": entity(group="g"), "empty type": [{"entityType": "", "entityName": "x"}],
        "a user and an unknown type": entity(user="ann", group="g"), "a type twice": entity(user="cid") + entity(user="dan"),
        "bytes of an address": address, "an address and a user": entity(user="ann", ip="10.1.2.3"),
    }
    for label, of in entities.items():
        one(label, change(of, producer_byte_rate=MUCH))
    # No name that would have to be looked up: Kafka asks the resolver for it.
    for label, name in (("an address", "10.1.2.3"), ("the default address", None), ("an address of IPv6", "::2"),
                        ("an address that is none", "[not an address]"), ("the empty address", "")):
        one(label, change(entity(ip=name), connection_creation_rate=MUCH))
    for key in ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
                "connection_creation_rate", "no_such_rate"):
        for value in (0, -1, 0.5, 1000.5, 1000.0000001, 3e9, 1e19, "Infinity", "NaN", None):
            of = entity(ip="10.9.9.9") if key == "connection_creation_rate" else entity(user="values")
            stage.one(f"{key} {value}", {**change(of, **{key: value}), "validateOnly": True}, shape=brief)
    one("connections of a user", change(ann, connection_creation_rate=MUCH))
    one("no changes", change(entity(user="unchanged")))
    one("two rates", change(ann, consumer_byte_rate=MUCH, request_percentage=5000))
    one("one good, one bad", change(entity(user="half"), consumer_byte_rate=MUCH, request_percentage=-1))
    one("remove", change(ann, producer_byte_rate=None))
    one("remove again", change(ann, producer_byte_rate=None))
    one("remove the last", change(entity(client_id="app"), producer_byte_rate=None))
    twice = change(entity(user="twice"), producer_byte_rate=MUCH)
    twice["entries"][0]["ops"] *= 2
    one("a key twice", twice)
    entries = [change(entity(user="double"), **{key: MUCH})["entries"][0] for key in ("producer_byte_rate", "consumer_byte_rate")]
    one("an entity twice", {"entries": entries})
    entries = [change(entity(user=user), producer_byte_rate=rate)["entries"][0] for user, rate in (("good", MUCH), ("bad", -1))]
    one("a good entity and a bad one", {"entries": entries})
    one("no entries", {"entries": []})
    stage.note("what is kept", brief(everything(stage)))
    clear(stage)


CASES = {48: describe, 49: alter}
