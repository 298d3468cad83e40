"""The consume-transform-produce loop of confluent-kafka. pipeline.js describes it."""

import sys

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition


def run(settings: dict[str, str], topic: str, output: str, group: str, transactional_id: str) -> None:
    producer = Producer(settings | {"transactional.id": transactional_id, "transaction.timeout.ms": 10_000})
    producer.init_transactions()
    consumer = Consumer(
        settings
        | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        | {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    )
    batch: list[Message] = []
    consumer.subscribe([topic], on_revoke=lambda *_: batch.clear())
    while True:
        while (m := consumer.poll(0 if batch else 0.2)) is not None:
            if m.error():
                raise KafkaException(m.error())
            batch.append(m)
        if not batch:
            continue
        membership = consumer.consumer_group_metadata()
        offsets = {m.partition(): TopicPartition(topic, m.partition(), m.offset() + 1) for m in batch}
        producer.begin_transaction()
        for m in batch:
            producer.produce(output, m.value(), group.encode() + b":" + m.key())
        producer.flush()
        producer.send_offsets_to_transaction(list(offsets.values()), membership)
        print("open", flush=True)
        sys.stdin.readline()
        producer.commit_transaction()
        batch.clear()
