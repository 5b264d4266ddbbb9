"""The echo program of `hulse lens check-client` for the Python client."""

import sys

import pulsar


def send(producer: pulsar.Producer, payload: bytes) -> None:
    while True:
        try:
            producer.send(payload)
            return
        except pulsar.PulsarException as error:
            print(error, file=sys.stderr)


for url in sys.stdin:
    client = pulsar.Client(url.strip())
    producer = client.create_producer("out")
    consumer = client.subscribe("in", "echo", pulsar.ConsumerType.Shared, receiver_queue_size=10)
    while (message := consumer.receive()).data() != b"stop":
        send(producer, message.data())
        consumer.acknowledge(message)
    consumer.close()
    producer.close()
    client.close()
    print("\ndone", flush=True)
