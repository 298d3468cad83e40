"""Drives confluent-kafka and kafka-python for the conformance tests. clients.js describes the commands."""

import os
import sys
import threading
from collections.abc import Iterable

import confluent_admin
import confluent_kafka
import confluent_transform
import kafka

Record = tuple[bytes, bytes]


def parse_record(line: bytes) -> Record:
    key, _, value = line.rstrip(b"\n").partition(b"|")
    return key, value


def format_record(partition: int, offset: int, key: bytes, value: bytes, headers: Iterable[tuple[str, bytes]]) -> bytes:
    pairs = b",".join(name.encode() + b"=" + text for name, text in headers)
    return b"%d|%d|%s|%s|%s" % (partition, offset, key, value, pairs)


def print_line(line: bytes) -> None:
    sys.stdout.buffer.write(line + b"\n")  # one write, so that the lines of several threads do not mix
    sys.stdout.buffer.flush()


def confluent_settings(brokers: str) -> dict[str, str]:
    settings = {"bootstrap.servers": brokers}
    if ca := os.getenv("KAFKA_CA"):
        settings |= {"security.protocol": "SSL", "ssl.ca.location": ca}
    if certificate := os.getenv("KAFKA_CERTIFICATE"):
        settings |= {"ssl.certificate.location": certificate, "ssl.key.location": certificate}
    if user := os.getenv("KAFKA_USER"):
        settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": os.getenv("KAFKA_MECHANISM", "PLAIN")}
        settings |= {"sasl.username": user, "sasl.password": os.environ["KAFKA_PASSWORD"]}
        if url := os.getenv("KAFKA_TOKEN_URL"):
            oidc = {"method": "oidc", "token.endpoint.url": url, "client.id": user, "client.secret": "unused"}
            settings |= {f"sasl.oauthbearer.{name}": value for name, value in oidc.items()}
    return settings


class ConfluentProducer:
    def __init__(self, brokers: str, topic: str, codec: str, settings: dict[str, str] | None = None) -> None:
        self.topic = topic
        self.headers = [("codec", codec.encode())]
        self.producer = confluent_kafka.Producer(
            confluent_settings(brokers) | {"compression.type": codec} | (settings or {})
        )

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


def confluent_transact(brokers: str, topic: str, commit: bool) -> None:
    sender = ConfluentProducer(brokers, topic, "none", {"transactional.id": topic})
    sender.producer.init_transactions()
    sender.producer.begin_transaction()
    sender.send(map(parse_record, sys.stdin.buffer))
    if commit:
        sender.producer.commit_transaction()
    else:
        sender.producer.abort_transaction()


def confluent_consumer(brokers: str, group: str, settings: dict[str, str]) -> confluent_kafka.Consumer:
    return confluent_kafka.Consumer(
        confluent_settings(brokers) | {"group.id": group, "auto.offset.reset": "earliest"} | settings
    )


def format_message(m: confluent_kafka.Message) -> bytes:
    if m.error():
        raise confluent_kafka.KafkaException(m.error())
    return format_record(m.partition(), m.offset(), m.key(), m.value(), m.headers() or [])


def confluent_consume(brokers: str, topic: str, group: str, count: int) -> None:
    consumer = confluent_consumer(brokers, group, {})
    consumer.subscribe([topic])
    for _ in range(count):
        print_line(format_message(consumer.poll()))
    consumer.close()  # commits


class ConfluentMember(threading.Thread):
    """A consumer in a group, which prints its records and the changes to its assignment."""

    def __init__(self, brokers: str, topic: str, name: str, group: str, style: str) -> None:
        super().__init__(name=name)
        settings = {
            "eager": {},
            "cooperative": {"partition.assignment.strategy": "cooperative-sticky"},
            "static": {"group.instance.id": name},
            "consumer": {"group.protocol": "consumer"},
        }[style]
        self.stopping = False
        self.consumer = confluent_consumer(brokers, group, settings)
        self.consumer.subscribe(
            [topic],
            on_assign=lambda _, partitions: self.print_partitions(b"assigned", partitions),
            on_revoke=lambda _, partitions: self.print_partitions(b"revoked", partitions),
        )

    def run(self) -> None:
        while not self.stopping:
            if (m := self.consumer.poll(0.2)) is not None:
                self.print(b"record", format_message(m))
        self.consumer.close()
        self.print(b"stopped", b"")

    def print_partitions(self, event: bytes, partitions: list[confluent_kafka.TopicPartition]) -> None:
        for p in partitions:
            self.print(event, b"%d" % p.partition)

    def print(self, event: bytes, detail: bytes) -> None:
        print_line(b"|".join([self.name.encode(), event, detail]))


def confluent_members(brokers: str, topic: str) -> None:
    members = {}
    for line in sys.stdin:
        match line.split():
            case "start", name, group, style:
                members[name] = ConfluentMember(brokers, topic, name, group, style)
                members[name].start()
            case "stop", name:
                members[name].stopping = True
                members.pop(name).join()


def kafka_python_settings(brokers: str) -> dict[str, object]:
    settings: dict[str, object] = {"bootstrap_servers": brokers.split(",")}
    if ca := os.getenv("KAFKA_CA"):
        settings |= {"security_protocol": "SSL", "ssl_cafile": ca}
    if certificate := os.getenv("KAFKA_CERTIFICATE"):
        settings |= {"ssl_certfile": certificate, "ssl_keyfile": certificate}
    if user := os.getenv("KAFKA_USER"):
        settings |= {"security_protocol": "SASL_SSL", "sasl_mechanism": os.getenv("KAFKA_MECHANISM", "PLAIN")}
        settings |= {"sasl_plain_username": user, "sasl_plain_password": os.environ["KAFKA_PASSWORD"]}
    return settings


class KafkaPythonProducer:
    def __init__(self, brokers: str, topic: str, codec: str) -> None:
        self.topic = topic
        self.headers = [("codec", codec.encode())]
        self.producer = kafka.KafkaProducer(
            compression_type=None if codec == "none" else codec, **kafka_python_settings(brokers)
        )

    def send(self, records: Iterable[Record]) -> None:
        for future in [self.producer.send(self.topic, value, key, self.headers) for key, value in records]:
            future.get()


def kafka_python_consume(brokers: str, topic: str, group: str, count: int) -> None:
    consumer = kafka.KafkaConsumer(
        topic, group_id=group, auto_offset_reset="earliest", **kafka_python_settings(brokers)
    )
    for _ in range(count):
        m = next(consumer)
        print_line(format_record(m.partition, m.offset, m.key, m.value, m.headers))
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
        case "transact", brokers, topic, end if client == "confluent-kafka":
            confluent_transact(brokers, topic, end == "commit")
        case "transform", brokers, topic, output, group, transactional_id if client == "confluent-kafka":
            confluent_transform.run(confluent_settings(brokers), topic, output, group, transactional_id)
        case "members", brokers, topic if client == "confluent-kafka":
            confluent_members(brokers, topic)
        case "admin", brokers, topic if client == "confluent-kafka":
            confluent_admin.serve(confluent_settings(brokers), topic)
        case _:
            sys.exit(f"unknown command {args}")


if __name__ == "__main__":
    main(*sys.argv[1:])
