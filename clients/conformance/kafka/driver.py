"""Drives confluent-kafka and kafka-python for the conformance tests. clients.js describes the commands."""

import sys
from collections.abc import Iterable

import confluent_kafka
import kafka

Record = tuple[bytes, bytes]


def parse_record(line: bytes) -> Record:
    key, _, value = line.rstrip(b"\n").partition(b"|")
    return key, value


def print_record(partition: int, offset: int, key: bytes, value: bytes, headers: Iterable[tuple[str, bytes]]) -> None:
    pairs = b",".join(name.encode() + b"=" + text for name, text in headers)
    sys.stdout.buffer.write(b"%d|%d|%s|%s|%s\n" % (partition, offset, key, value, pairs))


class ConfluentProducer:
    def __init__(self, brokers: str, topic: str, codec: str) -> None:
        self.topic = topic
        self.headers = [("codec", codec.encode())]
        self.producer = confluent_kafka.Producer({"bootstrap.servers": brokers, "compression.type": codec})

    def send(self, records: Iterable[Record]) -> None:
        results: list[confluent_kafka.KafkaError | None] = []
        for key, value in records:
            self.producer.produce(
                self.topic, value, key, headers=self.headers, on_delivery=lambda error, _: results.append(error)
            )
        self.producer.flush()
        for error in results:
            if error is not None:
                raise confluent_kafka.KafkaException(error)


def confluent_consume(brokers: str, topic: str, group: str, count: int) -> None:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": brokers, "group.id": group, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([topic])
    for _ in range(count):
        m = consumer.poll()
        if m.error():
            raise confluent_kafka.KafkaException(m.error())
        print_record(m.partition(), m.offset(), m.key(), m.value(), m.headers() or [])
    consumer.close()  # commits


class KafkaPythonProducer:
    def __init__(self, brokers: str, topic: str, codec: str) -> None:
        self.topic = topic
        self.headers = [("codec", codec.encode())]
        self.producer = kafka.KafkaProducer(
            bootstrap_servers=brokers.split(","), compression_type=None if codec == "none" else codec
        )

    def send(self, records: Iterable[Record]) -> None:
        for future in [self.producer.send(self.topic, value, key, self.headers) for key, value in records]:
            future.get()


def kafka_python_consume(brokers: str, topic: str, group: str, count: int) -> None:
    consumer = kafka.KafkaConsumer(
        topic, bootstrap_servers=brokers.split(","), group_id=group, auto_offset_reset="earliest"
    )
    for _ in range(count):
        m = next(consumer)
        print_record(m.partition, m.offset, m.key, m.value, m.headers)
    consumer.commit()
    consumer.close()


def produce_each(producer: ConfluentProducer | KafkaPythonProducer) -> None:
    for line in sys.stdin.buffer:
        try:
            producer.send([parse_record(line)])
            print("ok", flush=True)
        except (confluent_kafka.KafkaException, kafka.errors.KafkaError) as error:
            print(repr(error), flush=True)


CLIENTS = {
    "confluent-kafka": (ConfluentProducer, confluent_consume),
    "kafka-python": (KafkaPythonProducer, kafka_python_consume),
}


def main(client: str, *args: str) -> None:
    producer, consume = CLIENTS[client]
    match args:
        case "produce", brokers, topic, codec:
            producer(brokers, topic, codec).send(map(parse_record, sys.stdin.buffer))
        case "each", brokers, topic, codec:
            produce_each(producer(brokers, topic, codec))
        case "consume", brokers, topic, group, count:
            consume(brokers, topic, group, int(count))
        case _:
            sys.exit(f"unknown command {args}")


if __name__ == "__main__":
    main(*sys.argv[1:])
