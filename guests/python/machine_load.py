"""machine_load.py SERVICE_URL CA_FILE TOKEN_FILE: the commands `progress` and `finish` of MachineLoad.java."""

import sys
import threading
import time
from pathlib import Path

import pulsar

TOPICS = 6
SEND_INTERVAL_SECONDS = 0.1
WAIT_SECONDS = 120


class Topic:
    """Its messages are the numbers from 0."""

    def __init__(self, client: pulsar.Client, name: str) -> None:
        self.client = client
        self.name = name
        self.sent = 0
        self.confirmed: set[int] = set()
        self.received: set[int] = set()
        client.subscribe(name, "later").close()
        self.consumer = self.receive_into(self.received, "live")
        self.producer = client.create_producer(name, send_timeout_millis=0, max_pending_messages=0)

    def receive_into(self, numbers: set[int], subscription: str) -> pulsar.Consumer:
        def on_message(consumer: pulsar.Consumer, message: pulsar.Message) -> None:
            numbers.add(int(message.data()))
            consumer.acknowledge(message)

        return self.client.subscribe(self.name, subscription, pulsar.ConsumerType.Shared, message_listener=on_message)

    def send(self) -> None:
        number = self.sent
        self.sent += 1

        def on_receipt(result: pulsar.Result, _: pulsar.MessageId) -> None:
            if result == pulsar.Result.Ok:
                self.confirmed.add(number)
            else:
                print(f"message {number} of {self.name}: {result}", file=sys.stderr)

        self.producer.send_async(str(number).encode(), on_receipt)

    def await_first(self, count: int, numbers: set[int], what: str) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        for number in range(count):
            while number not in numbers:
                if time.monotonic() > deadline:
                    raise TimeoutError(f"message {number} of {self.name} was not {what}")
                time.sleep(0.01)

    def await_delivery(self, count: int) -> None:
        self.await_first(count, self.confirmed, "confirmed")
        self.await_first(count, self.received, "received")


class Load:
    def __init__(self, client: pulsar.Client) -> None:
        self.topics = [Topic(client, f"python-{number}") for number in range(TOPICS)]
        self.stopped = threading.Event()
        self.sender = threading.Thread(target=self.send, daemon=True)
        self.sender.start()

    def send(self) -> None:
        while not self.stopped.wait(SEND_INTERVAL_SECONDS):
            for topic in self.topics:
                topic.send()

    def progress(self) -> str:
        for topic in self.topics:
            topic.await_delivery(topic.sent + 1)
        return "delivered"

    def finish(self) -> str:
        self.stopped.set()
        self.sender.join()
        for topic in self.topics:
            topic.await_delivery(topic.sent)
            again: set[int] = set()
            consumer = topic.receive_into(again, "later")
            topic.await_first(topic.sent, again, "received again")
            consumer.close()
        return f"has received all {sum(topic.sent for topic in self.topics)} messages on both subscriptions"


def main(url: str, ca_file: str, token_file: str) -> None:
    client = pulsar.Client(
        url,
        authentication=pulsar.AuthenticationToken(Path(token_file).read_text().strip()),
        tls_trust_certs_file_path=ca_file,
        tls_validate_hostname=True,
        # The default logger writes to the standard output, which is for the answers.
        logger=pulsar.FileLogger(pulsar.LoggerLevel.Info, "python.log"),
    )
    load = Load(client)
    commands = {"progress": load.progress, "finish": load.finish}
    for line in sys.stdin:
        try:
            print("ok", commands[line.strip()](), flush=True)
        except (TimeoutError, pulsar.PulsarException) as error:
            print("FAILED", error, flush=True)
    client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
