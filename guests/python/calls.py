"""Makes the calls of docs/internals/histories.md with the Python client. Prints the address that it listens on."""

import json
import socketserver
from concurrent.futures import Future
from typing import Any

import _pulsar
import pulsar

Fields = dict[str, Any]

COMPRESSIONS = {
    "none": pulsar.CompressionType.NONE,
    "lz4": pulsar.CompressionType.LZ4,
    "zlib": pulsar.CompressionType.ZLib,
    "zstd": pulsar.CompressionType.ZSTD,
    "snappy": pulsar.CompressionType.SNAPPY,
}
KINDS = {
    "exclusive": pulsar.ConsumerType.Exclusive,
    "failover": pulsar.ConsumerType.Failover,
    "shared": pulsar.ConsumerType.Shared,
    "key_shared": pulsar.ConsumerType.KeyShared,
}


class EncodedJson(pulsar.schema.Schema):  # type: ignore[misc]
    """Declares a JSON schema for payloads that are already encoded."""

    def __init__(self, definition: str) -> None:
        super().__init__(bytes, _pulsar.SchemaType.JSON, json.loads(definition), "JSON")

    def encode(self, payload: bytes) -> bytes:
        return payload


class Calls(socketserver.StreamRequestHandler):
    """One client with one producer or consumer."""

    def handle(self) -> None:
        self.client: Any = None
        self.received: list[pulsar.Message] = []
        try:
            for line in self.rfile:
                try:
                    reply: Fields = {"Ok": self.call(json.loads(line))}
                except pulsar.PulsarException as error:
                    reply = {"Err": repr(error)}
                self.wfile.write(json.dumps(reply).encode() + b"\n")
        finally:
            if self.client:
                self.client.close()

    def call(self, request: Fields) -> object:
        match request["call"]:
            case "connect":
                logger = pulsar.FileLogger(pulsar.LoggerLevel.Error, "/dev/stderr")
                self.client = pulsar.Client(request["url"], logger=logger)
            case "create_producer":
                self.producer = self.create_producer(request, request["options"])
            case "send":
                receipts = [self.send(message) for message in request["messages"]]
                return [receipt.result() for receipt in receipts]
            case "close_producer":
                self.producer.close()
            case "subscribe":
                self.consumer = self.subscribe(request, request["options"])
            case "receive":
                return self.receive(request["wait_ms"])
            case "ack" if request["is_cumulative"]:
                self.consumer.acknowledge_cumulative(self.received[request["handle"]])
            case "ack":
                self.consumer.acknowledge(self.received[request["handle"]])
            case "nack":
                self.consumer.negative_acknowledge(self.received[request["handle"]])
            case "close_consumer":
                self.consumer.close()
            case _:
                raise ValueError(f"unknown call {request}")
        return None

    def create_producer(self, request: Fields, options: Fields) -> pulsar.Producer:
        return self.client.create_producer(
            request["topic"],
            producer_name=options["name"],
            schema=EncodedJson(request["schema"]) if request["schema"] else pulsar.schema.BytesSchema(),
            send_timeout_millis=0,
            compression_type=COMPRESSIONS[options["compression"]],
            batching_enabled=options["batch_size"] is not None,
            batching_max_messages=options["batch_size"] or 1000,
            chunking_enabled=options["has_chunking"],
        )

    def send(self, message: Fields) -> Future[str | None]:
        error: Future[str | None] = Future()
        self.producer.send_async(
            message["payload"].encode(),
            lambda result, _: error.set_result(None if result == pulsar.Result.Ok else str(result)),
            properties={"number": message["number"]},
            partition_key=message["key"],
        )
        return error

    def subscribe(self, request: Fields, options: Fields) -> pulsar.Consumer:
        policy = None
        if dead_letters := request["dead_letters"]:
            policy = pulsar.ConsumerDeadLetterPolicy(dead_letters["max_deliveries"] - 1, dead_letters["topic"])
        return self.client.subscribe(
            request["topic"],
            request["subscription"],
            KINDS[request["kind"]],
            consumer_name=request["name"],
            receiver_queue_size=options["receiver_queue"],
            unacked_messages_timeout_ms=options["ack_timeout_ms"],
            negative_ack_redelivery_delay_ms=options["nack_delay_ms"],
            batch_index_ack_enabled=options["has_index_acks"],
            dead_letter_policy=policy,
        )

    def receive(self, wait_ms: int) -> Fields | None:
        try:
            message = self.consumer.receive(wait_ms)
        except pulsar.Timeout:
            return None
        self.received.append(message)
        return {
            "handle": len(self.received) - 1,
            "topic": message.topic_name(),
            "position": [message.message_id().ledger_id(), message.message_id().entry_id()],
            "number": message.properties().get("number", ""),
            "key": message.partition_key(),
            "payload": message.data().decode(errors="replace"),
        }


class Server(socketserver.ThreadingTCPServer):
    request_queue_size = 128


with Server(("127.0.0.1", 0), Calls) as server:
    print(f"127.0.0.1:{server.server_address[1]}", flush=True)
    server.serve_forever()
