"""Runs the steps of guests/transactions/README.md that need no transaction. The argument is the service URL."""

import re
import sys
from concurrent.futures import Future
from datetime import timedelta

import pulsar

KINDS = {"shared": pulsar.ConsumerType.Shared, "key-shared": pulsar.ConsumerType.KeyShared}


class Steps:
    def __init__(self, url: str) -> None:
        self.url = url
        self.client: pulsar.Client | None = None
        self.producers: dict[str, pulsar.Producer] = {}
        self.flags: dict[str, list[str]] = {}
        self.consumers: dict[str, pulsar.Consumer] = {}
        # By consumer and message.
        self.received: dict[tuple[str, str], pulsar.Message] = {}

    def run(self, words: list[str]) -> str:
        match words:
            case ["connect"]:
                if self.client:
                    self.client.close()
                self.client = pulsar.Client(self.url, logger=pulsar.FileLogger(pulsar.LoggerLevel.Error, "/dev/stderr"))
            case ["producer", name, topic, *flags] if self.client:
                self.flags[name] = flags
                self.producers[name] = self.client.create_producer(
                    topic,
                    producer_name=name if "named" in flags else None,
                    batching_enabled="batches" in flags,
                    batching_max_publish_delay_ms=60_000,
                    batching_type=pulsar.BatchingType.KeyBased if "by-key" in flags else pulsar.BatchingType.Default,
                )
            case ["consumer", name, topic, *flags] if self.client:
                kind = next((KINDS[flag] for flag in flags if flag in KINDS), pulsar.ConsumerType.Exclusive)
                start = pulsar.InitialPosition.Latest if "latest" in flags else pulsar.InitialPosition.Earliest
                self.consumers[name] = self.client.subscribe(
                    topic,
                    name,
                    kind,
                    initial_position=start,
                    batch_index_ack_enabled="indexes" in flags,
                    is_read_compacted="compacted" in flags,
                    negative_ack_redelivery_delay_ms=100,
                )
            case ["close", name]:
                self.consumers[name].close()
            case ["send", name, "-", *messages]:
                receipts = [self.send(name, text) for text in messages]
                self.producers[name].flush()
                failures = [receipt.result() for receipt in receipts if receipt.result() != pulsar.Result.Ok]
                if failures:
                    return f"error {failures}"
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

    def send(self, name: str, text: str) -> Future[pulsar.Result]:
        flags = self.flags[name]
        receipt: Future[pulsar.Result] = Future()
        self.producers[name].send_async(
            text.encode(),
            lambda result, _: receipt.set_result(result),
            partition_key=text if "keys" in flags else None,
            sequence_id=int(re.sub(r"\D", "", text)) if "ids" in flags else None,
            deliver_after=timedelta(hours=1) if "delayed" in flags else None,
        )
        return receipt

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
