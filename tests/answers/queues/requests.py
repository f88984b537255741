"""The requests of share groups, as the fields of Kafka's message classes."""

from typing import Any

Json = dict[str, Any]
#: A first offset, a last offset, and then one type of acknowledgement for the whole range or one for each offset.
Range = tuple[int, ...]

HEARTBEAT, DESCRIBE, FETCH, ACKNOWLEDGE, DESCRIBE_OFFSETS, ALTER_OFFSETS, DELETE_OFFSETS = 76, 77, 78, 79, 90, 91, 92
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
#: The session epochs that open and close a share session. A member joins and leaves its group with the same numbers.
OPEN, CLOSE = 0, -1
GROUP_RESOURCE = 32


def member_id(number: int) -> str:
    """An id in the form that clients use, which is a UUID in base64."""
    return f"member{number:015}A"


def heartbeat(group: str, topics: list[str] | None = None, member: int = 0, epoch: int = OPEN, **more: Any) -> Json:
    return {"groupId": group, "memberId": member_id(member), "memberEpoch": epoch, "subscribedTopicNames": topics, **more}


def partition(topic_id: str, *ranges: Range, index: int = 0) -> Json:
    """An entry of `topics` in ShareFetch and ShareAcknowledge."""
    batches = [{"firstOffset": first, "lastOffset": last, "acknowledgeTypes": types} for first, last, *types in ranges]
    return {"topicId": topic_id, "partitions": [{"partitionIndex": index, "acknowledgementBatches": batches}]}


def acknowledge(group: str, member: int, epoch: int, topics: list[Json]) -> Json:
    return {"groupId": group, "memberId": member_id(member), "shareSessionEpoch": epoch, "topics": topics}


def fetch(group: str, member: int, epoch: int, topics: list[Json], wait_ms: int = 0) -> Json:
    return {**acknowledge(group, member, epoch, topics), "maxWaitMs": wait_ms, "minBytes": 1, "maxBytes": 1 << 20, "maxRecords": 500,
            "batchSize": 500}


def describe_offsets(group: str, topics: dict[str, list[int]] | None = None) -> Json:
    named = None if topics is None else [{"topicName": name, "partitions": indexes} for name, indexes in topics.items()]
    return {"groups": [{"groupId": group, "topics": named}]}


def alter_offsets(group: str, *topics: str, offset: int = 1, index: int = 0) -> Json:
    return {"groupId": group, "topics": [{"topicName": name, "partitions": [{"partitionIndex": index, "startOffset": offset}]} for name in topics]}


def delete_offsets(group: str, *topics: str) -> Json:
    return {"groupId": group, "topics": [{"topicName": name} for name in topics]}


def configure(group: str, settings: dict[str, str]) -> Json:
    """An IncrementalAlterConfigs request."""
    return {"resources": [{"resourceType": GROUP_RESOURCE, "resourceName": group, "configs": [
        {"name": key, "configOperation": 0, "value": value} for key, value in settings.items()]}]}
