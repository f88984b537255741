"""Avro and Protobuf as their own libraries write them, with and without the header of a schema registry's serializer."""

import datetime
import decimal
import io
import json
import uuid
from pathlib import Path
from typing import Any

import fastavro
from google.protobuf import descriptor_pb2, json_format, message_factory
from grpc_tools import protoc

from lab.console.browser import Tab, same
from lab.console.searching import shown_value
from lab.console.shop import write
from lab.monitoring import Lab
from lab.proof import check

HERE = Path(__file__).resolve().parent
#: A zero, and the schema's id.
REGISTRY = b"\0\0\0\1\7"


def expect(tab: Tab, key: str, wanted: object, shown_as: str = "") -> None:
    shown = shown_value(tab, key, shown_as)
    check("Not decoded" not in tab.text() and json.loads(shown) == wanted, f"{key} is shown as {tab.text('.record')}\nand not as {wanted}")


def give_schema(tab: Tab, file: str, message: str = "") -> None:
    tab.unfold_filters()
    tab.click("Schema\u2026")
    tab.page.set_input_files("dialog [type=file]", HERE / file)
    same("the schema", tab.page.locator("dialog textarea").input_value, (HERE / file).read_text())
    tab.submit("Use", message=message)


def avro(tab: Tab, lab: Lab) -> None:
    as_it_is = {"id": 0, "large": -2**63, "paid": True, "weight": 0.25, "ratio": -1e-9, "state": "SENT", "note": None, "coupon": "T\u00e9",
                "lines": [{"item": "tea", "count": -3}, {"item": "cup", "count": 2**31 - 1}], "gift": {"item": "spoon", "count": 1},
                "stock": {"north": [1, 2], "__proto__": []}, "chain": {"next": {"next": None}}}
    at = datetime.datetime(2026, 1, 31, 8, 0, 0, 123000, datetime.UTC)
    converted = {"digest": (b"\xca\xfe", "yv4="), "raw": (b"\0\xff", "AP8="),
                 "price": (decimal.Decimal("-0.05"), "-0.05"), "day": (at.date(), "2026-01-31"), "at": (at, "2026-01-31T08:00:00.123Z"),
                 "exactly": (at.replace(microsecond=123456), "2026-01-31T08:00:00.123456Z"), "token": (uuid.UUID(int=7), str(uuid.UUID(int=7)))}
    written, shown = ({**as_it_is, **{name: pair[side] for name, pair in converted.items()}} for side in (0, 1))
    out = io.BytesIO()
    fastavro.schemaless_writer(out, json.loads((HERE / "order.avsc").read_text()), written)
    # The id 0 makes the bare value begin as a header does.
    value = out.getvalue()
    lab.ottla("topic create avro -p 1")
    write(lab, "avro", [{"key": "bare", "value": value}, {"key": "registry", "value": REGISTRY + value}, {"key": "cut", "value": value[:-3]}])
    tab.open("topics", "avro")
    shown_value(tab, "bare", "avro")
    tab.says("Avro can't be read without its schema")
    give_schema(tab, "order.avsc")
    shown_value(tab, "cut")
    tab.says("Not decoded: ")
    tab.says("the record ends")
    expect(tab, "bare", shown)
    tab.page.reload()
    expect(tab, "registry", shown)
    tab.inspect("messages-avro")
    tab.click("Schema\u2026")
    tab.inspect("dialog-schema")


def protobuf(tab: Tab, lab: Lab) -> None:
    compiled = lab.home / "order.descriptors"
    check(protoc.main(["protoc", f"-I{HERE}", f"-o{compiled}", "order.proto"]) == 0, "order.proto does not compile")
    types = message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file)

    def encoded(kind: Any, fields: dict[str, Any]) -> bytes:
        return bytes(json_format.ParseDict(fields, kind()).SerializeToString())

    line, refund = {"item": "tea", "count": -3}, {"reason": "cold", "cents": 250}
    # These are not in the bytes, but they are shown.
    defaults = {"id": 0, "paid": False, "weight": 0, "ratio": 0, "state": "OPEN", "lines": [], "sizes": [], "history": [], "stock": {}, "by_number": {}, "check_sum": 0}
    order = {"id": 2**64 - 1, "debt": -7, "paid": True, "weight": 0.25, "ratio": -1e-9, "state": "SENT", "lines": [line, {"item": "T\u00e9", "count": 0}],
             "sizes": [1, -2, 300], "history": ["SENT", "OPEN"], "stock": {"north": 4, "south": 0}, "by_number": {"0": line, "7": {"item": "", "count": 0}},
             "card": "visa", "check_sum": 2**32 - 1, "previous": defaults | {"debt": 1}}
    value, other = encoded(types["shop.Order"], order), encoded(types["shop.Refund"], refund)
    lab.ottla("topic create protobuf -p 1")
    # After the id comes the path to the message: its length and the indexes, in zigzag. A lone zero is the first message.
    values = {"bare": value, "registry": REGISTRY + b"\0" + value, "second": REGISTRY + b"\2\2" + other, "named": other,
              "nested": REGISTRY + b"\4\0\0" + encoded(types["shop.Order"].Line, line)}
    write(lab, "protobuf", [{"key": key, "value": data} for key, data in values.items()])
    tab.open("topics", "protobuf")
    expect(tab, "named", {"1": "cold", "2": 250}, "protobuf")
    give_schema(tab, "order.proto")
    for key, wanted in ("second", refund), ("nested", line), ("bare", order), ("registry", order):
        expect(tab, key, wanted)
    tab.inspect("messages-protobuf")
    give_schema(tab, "order.proto", "shop.Refund")
    expect(tab, "named", refund)
