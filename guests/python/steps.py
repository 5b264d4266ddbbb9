"""Runs the steps of guests/transactions/README.md that need no transaction. The argument is the service URL."""

import sys

import pulsar


class Steps:
    def __init__(self, url: str) -> None:
        self.url = url
        self.client: pulsar.Client | None = None
        self.producers: dict[str, pulsar.Producer] = {}
        self.consumers: dict[str, pulsar.Consumer] = {}
        # By consumer and message.
        self.received: dict[tuple[str, str], pulsar.Message] = {}

    def run(self, words: list[str]) -> str:
        match words:
            case ["connect"]:
                if self.client:
                    self.client.close()
                self.client = pulsar.Client(self.url, logger=pulsar.FileLogger(pulsar.LoggerLevel.Error, "/dev/stderr"))
            case ["producer", name, topic, "keys"] if self.client:
                self.producers[name] = self.client.create_producer(topic)
            case ["consumer", name, topic, *flags] if self.client:
                kind = pulsar.ConsumerType.Shared if "shared" in flags else pulsar.ConsumerType.Exclusive
                self.consumers[name] = self.client.subscribe(
                    topic,
                    name,
                    kind,
                    initial_position=pulsar.InitialPosition.Earliest,
                    is_read_compacted="compacted" in flags,
                    negative_ack_redelivery_delay_ms=100,
                )
            case ["close", name]:
                self.consumers[name].close()
            case ["send", name, "-", *messages]:
                for text in messages:
                    self.producers[name].send(text.encode(), partition_key=text)
            case ["ack", name, "-", *messages]:
                for text in messages:
                    self.consumers[name].acknowledge(self.received[name, text])
            case ["ack-up-to", name, "-", text]:
                self.consumers[name].acknowledge_cumulative(self.received[name, text])
            case ["nack", name, *messages]:
                for text in messages:
                    self.consumers[name].negative_acknowledge(self.received[name, text])
            case ["seek", name]:
                self.consumers[name].seek(pulsar.MessageId.earliest)
            case ["receive", name, millis]:
                return self.receive(name, int(millis))
            case _:
                raise ValueError(f"unknown step {words}")
        return ""

    def receive(self, name: str, millis: int) -> str:
        try:
            message = self.consumers[name].receive(millis)
        except pulsar.Timeout:
            return "nothing"
        text: str = message.data().decode().strip()
        self.received[name, text] = message
        return text


steps = Steps(sys.argv[1])
for line in sys.stdin:
    try:
        result = steps.run(line.split())
    except pulsar.PulsarException as error:
        result = f"error {error}"
    print("ok", result, flush=True)
