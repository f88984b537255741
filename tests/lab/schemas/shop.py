"""An order in each format: three compatible versions of its schema, and a fourth that is incompatible.

Only the JSON Schema has a reference within a reference, because Confluent's JavaScript library cannot follow one in the other formats.
It parses Avro references in the wrong order, and omits format=serialized when it fetches an indirect Protobuf import.

The drivers in clients/serializers take two requests:

- `write` registers `imports` and then `text`, each with its references, and produces `value` to `topic`. With `header`,
  the schema's id goes into a header. `descriptors` is protoc's output for the same schemas.
- `read` returns the first `count` records of `topic` as `values`. The Go driver also returns their `ids`.
"""

import json
from dataclasses import dataclass
from typing import Any

VERSIONS, INCOMPATIBLE = (1, 2, 3), 4
CUSTOMER = {"name": "Café \"Süd\"", "address": {"city": "Łódź", "floor": -2}}


@dataclass
class Order:
    imports: dict[str, str]
    text: str
    value: dict[str, Any]


def avro(version: int, indent: int | None) -> Order:
    def record(name: str, *fields: object) -> str:
        return json.dumps({"type": "record", "name": name, "namespace": "shop", "doc": f"One {name}.", "fields": fields}, indent=indent)

    line = {"type": "record", "name": "Line", "fields": [{"name": "sku", "type": {"type": "string"}}, {"name": "weight", "type": "double"}]}
    state = {"type": "enum", "name": "State", "symbols": ["NEW", "PAID", "SENT"][:version], "default": "NEW"}
    fields: list[object] = [
        {"name": "writer", "type": "string"},
        {"name": "customer", "type": "shop.Customer"},
        {"name": "total", "type": "long" if version == 3 else "int"},
        {"name": "state", "type": state},
        {"name": "lines", "type": {"type": "array", "items": line}},
    ]
    value = {"customer": CUSTOMER, "total": 4999, "state": state["symbols"][-1], "lines": [{"sku": "tea", "weight": 0.25}]}
    # The new fields come first, so that a reader with the wrong version gets wrong values.
    if version >= 2:
        fields.insert(0, {"name": "coupon", "type": ["null", "string"], "default": None, "aliases": ["voucher"]})
        value["coupon"] = "WINTER"
    if version >= 3:
        fields.insert(0, {"name": "taxes", "type": {"type": "map", "values": "int"}, "default": {}})
        value["taxes"] = {"vat": 500}
    address = json.loads(record("Address", {"name": "city", "type": "string"}, {"name": "floor", "type": "int", "default": 0}))
    imports = {"shop.Customer": record("Customer", {"name": "name", "type": "string"}, {"name": "address", "type": address})}
    return Order(imports, record("Order", *fields), value)


def json_schema(version: int, indent: int | None) -> Order:
    def closed(title: str, properties: dict[str, object], **more: object) -> str:
        return json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": title, "type": "object", "properties": properties,
                           "required": list(properties)[:2], "additionalProperties": False, **more}, indent=indent)

    states = ["NEW", "PAID", "SENT"][:version]
    properties: dict[str, object] = {
        "writer": {"type": "string"},
        "customer": {"$ref": "customer.json"},
        "total": {"type": "number" if version == 3 else "integer", "minimum": 0},
        "state": {"type": "string", "enum": states},
        "lines": {"type": "array", "items": {"$ref": "#/definitions/sku"}},
    }
    value = {"customer": CUSTOMER, "total": 4999, "state": states[-1], "lines": ["tea"]}
    if version >= 2:
        properties["coupon"], value["coupon"] = {"oneOf": [{"type": "null"}, {"type": "string"}]}, "WINTER"
    if version >= 3:
        properties["taxes"], value["taxes"] = {"type": "object", "additionalProperties": {"type": "integer"}}, {"vat": 500}
    imports = {"address.json": closed("Address", {"city": {"type": "string"}, "floor": {"type": "integer"}}),
               "customer.json": closed("Customer", {"name": {"type": "string"}, "address": {"$ref": "address.json"}})}
    return Order(imports, closed("Order", properties, definitions={"sku": {"type": "string", "pattern": "^\\w+$"}}), value)


ADDRESS_PROTO = """syntax = "proto2";
package places;

message Address {
  required string city = 1;
  optional sint32 floor = 2 [default = -1];
  optional string country = 3 [default = "\\"none\\""];
  repeated int32 doors = 4 [packed = true];
  optional double radius = 5 [default = 1.50];
  extensions 100 to max;
}
"""
CUSTOMER_PROTO = """syntax = "proto3";
package shop;
import "google/protobuf/descriptor.proto";

extend google.protobuf.FieldOptions { bool personal = 50001; }

message Customer {
  string name = 1 [(personal) = true];
}
"""
#: A line that begins with the numbers of versions belongs only to those.
ORDER_PROTO = """syntax = "proto3";
package shop;

import "places/address.proto";
import "shop/customer.proto";
import "google/protobuf/timestamp.proto";
34 import "google/protobuf/wrappers.proto";

option java_multiple_files = true;
option go_package = "example.com/shop;shop";
option java_package = "com.example.shop";
option optimize_for = SPEED;

message Receipt { Order.State state = 1; }

// Order is the second message, so its records carry a message index.
message Order {
  reserved 15, 20 to 29;
  reserved "legacy";

  string writer = 1;
  Customer customer = 2 [(shop.personal) = true, json_name = "buyer"];
12 int32 total = 3;
3 uint32 total = 3;
4 fixed32 total = 3;
  map<string, Line> lines_by_shelf = 5;
  message Line {
    string sku = 1;
    repeated double weights = 2 [packed = false];
  }
  enum State {
    option allow_alias = true;
    STATE_UNSPECIFIED = 0;
    UNKNOWN = 0 [deprecated = true];
    PAID = 1;
34  SENT = 2;
  }
  State state = 4;
234 optional int64 discount = 9;
  oneof payment {
    string card = 6;
234 bytes token = 10;
    .shop.Order.Line barter = 7;
  }
  google.protobuf.Timestamp placed_at = 8;
  places.Address address = 12;
34 map<int32, google.protobuf.StringValue> notes = 11 [deprecated = true];
}

service Orders {
  rpc Place(stream Order) returns (Receipt);
  rpc Find(Receipt) returns (Order) {}
}
"""


def protobuf(version: int, indent: int | None) -> Order:
    lines = [line for line in ORDER_PROTO.splitlines() if not line[:1].isdigit() or str(version) in line.split()[0]]
    value = {"buyer": {"name": CUSTOMER["name"]}, "address": CUSTOMER["address"], "total": 4999, "state": "PAID",
             "placedAt": "2026-01-02T03:04:05.678Z", "linesByShelf": {"top": {"sku": "tea", "weights": [0.25, 1.5]}}}
    value |= {"card": "ending in 42"} if version == 1 else {"token": "AP8=", "discount": "0"}
    if version >= 3:
        value |= {"state": "SENT", "notes": {"7": "fragile"}}
    text = "\n".join(" " * (indent or 0) + line.lstrip("1234") for line in lines)
    return Order({"places/address.proto": ADDRESS_PROTO, "shop/customer.proto": CUSTOMER_PROTO}, text, value)


#: Each function takes a version, and an indentation that must not affect the schema's id.
FORMATS = {"AVRO": avro, "PROTOBUF": protobuf, "JSON": json_schema}
