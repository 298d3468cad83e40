"""Makes the requests of admin.test.js with confluent-kafka's admin client. Offsets are those of partition 0."""

import sys
from collections.abc import Iterable
from concurrent.futures import Future
from typing import Any

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)


def serve(settings: dict[str, str], topic: str) -> None:
    admin = AdminClient(settings)
    for line in sys.stdin:
        try:
            print(request(admin, topic, line.split()), flush=True)
        except KafkaException as error:
            print("error", error.args[0].code(), flush=True)


def request(admin: AdminClient, topic: str, words: list[str]) -> object:
    match words:
        case ["brokers"]:
            return len(admin.describe_cluster().result().nodes)
        case "create-topic", partitions, name, value:
            return ok(admin.create_topics([NewTopic(topic, int(partitions), 1, config={name: value})]))
        case ["list-topics"]:
            return joined(admin.list_topics().topics)
        case ["describe-topic"]:
            partitions = only(admin.describe_topics(TopicCollection([topic]))).partitions
            return joined(p.id for p in partitions if p.leader.id in [node.id for node in p.replicas])
        case "get-config", name:
            return only(admin.describe_configs([ConfigResource("topic", topic)]))[name].value
        case "set-config", name, value:
            change = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            return ok(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[change])]))
        case "add-partitions", total:
            return ok(admin.create_partitions([NewPartitions(topic, int(total))]))
        case "offset", end:
            spec = OffsetSpec.earliest() if end == "earliest" else OffsetSpec.latest()
            return only(admin.list_offsets({TopicPartition(topic, 0): spec})).offset
        case "delete-records", before:
            return ok(admin.delete_records([TopicPartition(topic, 0, int(before))]))
        case ["delete-topic"]:
            return ok(admin.delete_topics([topic]))
        case ["list-groups"]:
            return joined(group.group_id for group in admin.list_consumer_groups().result().valid)
        case "describe-group", group:
            found = only(admin.describe_consumer_groups([group]))
            return f"{found.state.name}:{joined(len(m.assignment.topic_partitions) for m in found.members)}"
        case "committed", group:
            offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])
            return only(admin.list_consumer_group_offsets([offsets])).topic_partitions[0].offset
        case "commit", group, offset:
            offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, int(offset))])
            if error := only(admin.alter_consumer_group_offsets([offsets])).topic_partitions[0].error:
                raise KafkaException(error)
            return "ok"
        case "delete-group", group:
            return ok(admin.delete_consumer_groups([group]))
    raise ValueError(f"unknown request {words}")


def only(results: dict[Any, Future[Any]]) -> Any:
    (result,) = results.values()
    return result.result()


def ok(results: dict[Any, Future[Any]]) -> str:
    only(results)
    return "ok"


def joined(values: Iterable[object]) -> str:
    return ",".join(sorted(map(str, values)))
