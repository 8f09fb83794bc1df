"""One turn of confluent-kafka in bench_libraries.py: `kafka_rates.py JOB TOPIC COUNT`. It also manages the topics."""

import itertools
import os

import turn
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = {"bootstrap.servers": os.environ["KAFKA_BROKER"]}
BATCH = 500


def write(topic, count):
    failures = []

    def check(error, _message):
        if error:
            failures.append(error)

    settings = {"enable.idempotence": True, "acks": "all", "linger.ms": 20, "queue.buffering.max.messages": 0}
    producer = Producer(BROKER | settings | {"on_delivery": check})
    # A poll after each record, as in the package's examples, costs more.
    for batch in itertools.batched(turn.records(count), 1 if turn.PER_SECOND else BATCH, strict=False):
        for key, data in batch:
            producer.produce(topic, data, key)
        producer.poll(0)
        while len(producer) > 100_000:
            producer.poll(0.1)
    producer.flush()
    assert not failures, failures[0]


def read(topic, count):
    settings = {"group.id": f"rates-{os.getpid()}", "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10}
    consumer = Consumer(BROKER | settings)
    consumer.subscribe([topic])
    size = 0
    while count > 0:
        messages = consumer.consume(min(BATCH, count), 0.02)
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
            size += len(message.key()) + len(message.value())
        count -= len(messages)
    consumer.close()


def create(topic, partitions):
    admin = AdminClient(BROKER)
    admin.create_topics([NewTopic(topic, partitions)])[topic].result()


def delete(topic, _count):
    admin = AdminClient(BROKER)
    admin.delete_topics([topic])[topic].result()


if __name__ == "__main__":
    turn.run({"kafka-write": write, "kafka-read": read, "create": create, "delete": delete})
