"""How numbered.py and member.py report: a line of JSON for each event, with its time in monotonic seconds."""

import json
import time


def tell(event: str, **fields: object) -> None:
    print(json.dumps({"event": event, "at": time.monotonic(), **fields}), flush=True)
