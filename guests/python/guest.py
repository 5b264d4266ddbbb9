#!/usr/bin/env python3
"""The Python client of Apache Pulsar, unmodified, as a guest of a running broker.

    guest.py PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]      against a broker that somebody else runs
    guest.py --own HULSE_BINARY KEYS_DIR [scenario ...]       starts its own, where the scenario needs to kill it

Prints a line per scenario, `ok NAME`, `gap NAME: what the client lacks` or `FAILED NAME: why`, and ends with 1 if any
failed. With GUEST_SMALL in the environment, what is large is small: for recordings. With GUEST_ALONE, nothing else needs the
machine: no key of a subscription may pause for a second.
"""
import datetime
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.error
import urllib.request
import uuid

import pulsar
import pulsar.schema

RECEIVE_MS = 20_000
QUIET_MS = 700
# Alone on its machine a broker makes none of a second; otherwise others may have the processors.
PAUSE_MAX = 1 if "GUEST_ALONE" in os.environ else 5
SMALL = "GUEST_SMALL" in os.environ


class Gap(Exception):
    """What the client itself lacks."""


class Place:
    """Where the broker is, and how to kill it if it is ours."""

    def __init__(self, url, http, keys):
        self.url, self.http, self.keys = url, http, keys

    def client(self, **kwargs):
        logger = pulsar.ConsoleLogger(log_level=pulsar.LoggerLevel.Error)
        return pulsar.Client(kwargs.pop("url", self.url), logger=logger, **kwargs)


class OwnBroker(Place):
    """A broker of our own on free ports, in a directory of its own, which may be killed and started again."""

    def __init__(self, binary, keys):
        self.binary, self.directory, self.process = binary, tempfile.mkdtemp(prefix="hulse-guest-"), None
        super().__init__(None, None, keys)
        self.ports = None
        self.start()

    def start(self):
        ports = self.ports or (0, 0)
        self.process = subprocess.Popen(
            [self.binary, "standalone", "--data-dir", self.directory,
             "--set", f"brokerServicePort={ports[0]}", "--set", f"webServicePort={ports[1]}",
             "--set", "bindAddress=127.0.0.1", "--set", "advertisedAddress=127.0.0.1"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        line = self.process.stdout.readline()
        words = line.split()
        urls = [w for w in words if w.startswith(("pulsar://", "http://"))]
        if len(urls) < 2:
            raise RuntimeError(f"the broker did not start: {line!r}")
        self.url, self.http = urls[0], urls[1]
        self.ports = tuple(int(u.rstrip("/,").rsplit(":", 1)[1]) for u in urls[:2])
        threading.Thread(target=self.process.stdout.read, daemon=True).start()

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(timeout=20)


def topic(name):
    return f"persistent://public/default/{name}-{uuid.uuid4().hex[:8]}"


def receive_all(consumer, count, ack=True):
    got = []
    for _ in range(count):
        message = consumer.receive(RECEIVE_MS)
        got.append(message)
        if ack:
            consumer.acknowledge(message)
    return got


def expect_silence(consumer, what="nothing more"):
    try:
        message = consumer.receive(QUIET_MS)
    except pulsar.Timeout:
        return
    raise AssertionError(f"expected {what}, got {message.data()[:60]!r} from {message.message_id()}")


def equal(got, expected, what):
    if got != expected:
        raise AssertionError(f"{what}: expected {expected!r}, got {got!r}")


def publish(client, name, count, first=0):
    producer = client.create_producer(name)
    ids = [producer.send(f"m{i}".encode()) for i in range(first, first + count)]
    producer.close()
    return ids


def exclusive(place):
    client = place.client()
    name = topic("exclusive")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Exclusive)
    try:
        client.subscribe(name, "sub", pulsar.ConsumerType.Exclusive)
        raise AssertionError("a second exclusive consumer was let in")
    except pulsar.ConsumerBusy:
        pass
    publish(client, name, 100)
    equal([m.data() for m in receive_all(consumer, 100)], [f"m{i}".encode() for i in range(100)], "order")
    expect_silence(consumer)
    consumer.close()
    # What was acknowledged does not come back to the next consumer.
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Exclusive)
    expect_silence(consumer, "no acknowledged message again")
    client.close()


def initial_positions(place):
    client = place.client()
    name = topic("initial")
    publish(client, name, 10)
    early = client.subscribe(name, "early", initial_position=pulsar.InitialPosition.Earliest)
    late = client.subscribe(name, "late", initial_position=pulsar.InitialPosition.Latest)
    equal(len(receive_all(early, 10)), 10, "messages from the earliest position")
    expect_silence(late)
    publish(client, name, 1)
    equal(receive_all(late, 1)[0].data(), b"m0", "the first message after the subscription")
    client.close()


def shared(place):
    client = place.client()
    name = topic("shared")
    consumers = [client.subscribe(name, "sub", pulsar.ConsumerType.Shared, receiver_queue_size=10) for _ in range(3)]
    publish(client, name, 90)
    seen, shares = set(), []
    deadline = time.time() + 30
    while len(seen) < 90 and time.time() < deadline:
        for at, consumer in enumerate(consumers):
            try:
                message = consumer.receive(50)
            except pulsar.Timeout:
                continue
            seen.add(message.data())
            shares.append(at)
            consumer.acknowledge(message)
    equal(len(seen), 90, "distinct messages over three consumers")
    equal(set(shares), {0, 1, 2}, "consumers that got a share")
    # A consumer that leaves gives back what it held.
    publish(client, name, 9)
    held = consumers[0].receive(RECEIVE_MS)
    consumers[0].close()
    again, deadline = set(), time.time() + 30
    while len(again) < 9 and time.time() < deadline:
        for consumer in consumers[1:]:
            try:
                message = consumer.receive(50)
            except pulsar.Timeout:
                continue
            again.add(message.data())
            consumer.acknowledge(message)
    equal(len(again), 9, f"messages after a consumer left with {held.data()!r} unacknowledged")
    client.close()


class KeyedConsumers:
    """Consumers of one Key_Shared subscription, each received from by a thread. Tells who got which messages of a key,
    in the order in which they came to anybody."""

    def __init__(self, name):
        self.name, self.lock, self.got, self.stops, self.threads = name, threading.Lock(), {}, {}, {}
        self.last_came, self.longest_pause = {}, (0, "")  # by key; how long, and which key

    def join(self, client, who):
        consumer = client.subscribe(self.name, "sub", pulsar.ConsumerType.KeyShared, consumer_name=who,
                                    receiver_queue_size=20)
        self.stops[who] = threading.Event()
        self.threads[who] = threading.Thread(target=self.receive, args=(consumer, who, self.stops[who]), daemon=True)
        self.threads[who].start()

    def receive(self, consumer, who, stop):
        while not stop.is_set():
            try:
                message = consumer.receive(20)
            except pulsar.Timeout:
                continue
            self.took(message, who)
            consumer.acknowledge(message)
        consumer.close()

    def took(self, message, who):
        key = message.partition_key()
        with self.lock:
            self.got.setdefault(key, []).append((who, int(message.data())))
            # A key pauses while it has a message and none of its messages comes.
            now, sent = time.time(), message.publish_timestamp() / 1000
            self.longest_pause = max(self.longest_pause, (now - max(sent, self.last_came.get(key, 0)), key))
            self.last_came[key] = now

    def leave(self, who):
        self.stops[who].set()
        self.threads[who].join(RECEIVE_MS / 1000)

    def wait_for(self, count):
        deadline = time.time() + RECEIVE_MS / 1000
        while time.time() < deadline:
            with self.lock:
                if sum(map(len, self.got.values())) >= count:
                    return
            time.sleep(0.01)
        raise AssertionError(f"expected {count} messages, got {sum(map(len, self.got.values()))}")

    def wait_for_last(self, last):
        """Until each key has come to its last number."""
        deadline = time.time() + RECEIVE_MS / 1000
        while time.time() < deadline:
            with self.lock:
                if all(any(number == last[key] for _, number in self.got.get(key, [])[-5:]) for key in last):
                    return
            time.sleep(0.01)
        raise AssertionError("the last messages of some keys did not come")


def key_shared(place):
    """Each key's messages come in order and to one consumer at a time, also while consumers come and go."""
    client = place.client()
    name = topic("keys")
    consumers = KeyedConsumers(name)
    for who in "abc":
        consumers.join(client, who)
    keys = [f"key-{i}" for i in range(50)]
    producer = client.create_producer(name, batching_enabled=True, batching_type=pulsar.BatchingType.KeyBased)
    for i in range(1000):
        producer.send_async(str(i // 50).encode(), lambda *_: None, partition_key=keys[i % 50])
    producer.flush()
    consumers.wait_for(1000)
    owners = {key: {who for who, _ in got} for key, got in consumers.got.items()}
    equal({key: len(whose) for key, whose in owners.items()}, {key: 1 for key in keys}, "consumers of each key")
    equal(set().union(*owners.values()), set("abc"), "consumers that got a key")
    producer.close()
    producer = client.create_producer(name)
    for i in range(1000, 2000):
        producer.send_async(str(i // 50).encode(), lambda *_: None, partition_key=keys[i % 50])
        if i == 1200:
            consumers.join(client, "d")
        if i == 1600:
            consumers.leave("b")
    producer.flush()
    consumers.wait_for(2000)
    for key in keys:
        equal([number for _, number in consumers.got[key]], list(range(40)), f"messages of {key}")
    equal({who for got in consumers.got.values() for who, _ in got[-1:]}, set("acd"), "consumers in the end")
    for who in "acd":
        consumers.leave(who)
    client.close()


def key_shared_churn(place):
    """Twenty consumers of which one after the other leaves and another comes, under load: each key stays in order, and
    none stands still."""
    client = place.client()
    consumers = KeyedConsumers(topic("churn"))
    present = [f"c{i}" for i in range(20)]
    for who in present:
        consumers.join(client, who)
    keys = [f"key-{i}" for i in range(100)]
    producer = client.create_producer(consumers.name, block_if_queue_full=True, batching_enabled=False)
    changed = threading.Event()
    sent = []

    def send():
        while not changed.is_set():
            for key in keys:
                producer.send_async(str(len(sent)).encode(), lambda *_: None, partition_key=key)
            sent.append(None)
            time.sleep(0.05)  # 2 000 a second, which leaves room for others
        producer.flush()

    sending = threading.Thread(target=send, daemon=True)
    sending.start()
    dice = random.Random(7)
    for i in range(4 if SMALL else 40):
        consumers.leave(present.pop(dice.randrange(len(present))))
        present.append(f"c{20 + i}")
        consumers.join(client, present[-1])
    changed.set()
    sending.join()
    consumers.wait_for_last({key: len(sent) - 1 for key in keys})
    for key in keys:
        # What a consumer took and could not acknowledge any more comes to the next one again.
        first_seen = list(dict.fromkeys(number for _, number in consumers.got[key]))
        equal(len(first_seen), len(sent), f"messages of {key}")
        equal(first_seen, sorted(first_seen), f"order of {key}")
    pause, key = consumers.longest_pause
    if pause > PAUSE_MAX:
        raise AssertionError(f"nothing of {key} came for {pause:.1f} s")
    for who in present:
        consumers.leave(who)
    client.close()


def failover(place):
    client = place.client()
    name = topic("failover")
    first = client.subscribe(name, "sub", pulsar.ConsumerType.Failover, consumer_name="a")
    second = client.subscribe(name, "sub", pulsar.ConsumerType.Failover, consumer_name="b")
    publish(client, name, 20)
    actives = {}
    deadline = time.time() + 30
    while sum(actives.values()) < 20 and time.time() < deadline:
        for which, consumer in (("a", first), ("b", second)):
            try:
                message = consumer.receive(100)
            except pulsar.Timeout:
                continue
            actives[which] = actives.get(which, 0) + 1
            if actives[which] <= 10:
                consumer.acknowledge(message)
    equal(sum(actives.values()), 20, f"messages to the one active consumer ({actives})")
    equal(len(actives), 1, f"number of active consumers ({actives})")
    active, standby = (first, second) if "a" in actives else (second, first)
    active.close()
    got = {m.data() for m in receive_all(standby, 10)}
    equal(got, {f"m{i}".encode() for i in range(10, 20)}, "what the next one gets of what was not acknowledged")
    client.close()


def batches_and_partial_acks(place):
    client = place.client()
    name = topic("batch")
    kwargs = dict(consumer_type=pulsar.ConsumerType.Shared, batch_index_ack_enabled=True)
    consumer = client.subscribe(name, "sub", **kwargs)
    producer = client.create_producer(name, batching_enabled=True, batching_max_messages=50,
                                      batching_max_publish_delay_ms=200)
    done = threading.Event()
    confirmed = []

    def sent(result, message_id):
        confirmed.append((result, message_id))
        if len(confirmed) == 50:
            done.set()

    for i in range(50):
        producer.send_async(f"m{i}".encode(), sent)
    producer.flush()
    done.wait(20)
    equal([r for r, _ in confirmed], [pulsar.Result.Ok] * 50, "receipts")
    entries = {(i.ledger_id(), i.entry_id()) for _, i in confirmed}
    messages = [consumer.receive(RECEIVE_MS) for _ in range(50)]
    equal([m.data() for m in messages], [f"m{i}".encode() for i in range(50)], "order in batches")
    if len(entries) == 50:
        raise AssertionError("the client did not batch, so nothing was shown")
    for message in messages[::2]:
        consumer.acknowledge(message)
    time.sleep(0.5)  # the client groups acknowledgements for 100 ms
    consumer.close()
    consumer = client.subscribe(name, "sub", **kwargs)
    left = receive_all(consumer, 25)
    equal([m.data() for m in left], [f"m{i}".encode() for i in range(1, 50, 2)], "what was left of the batch")
    expect_silence(consumer)
    client.close()


def cumulative(place):
    client = place.client()
    name = topic("cumulative")
    consumer = client.subscribe(name, "sub")
    publish(client, name, 30)
    messages = receive_all(consumer, 30, ack=False)
    consumer.acknowledge_cumulative(messages[19])
    time.sleep(0.5)  # the client groups acknowledgements for 100 ms
    consumer.close()
    consumer = client.subscribe(name, "sub")
    equal([m.data() for m in receive_all(consumer, 10)], [f"m{i}".encode() for i in range(20, 30)], "what was left")
    client.close()


def chunks(place):
    client = place.client()
    name = topic("chunks")
    consumer = client.subscribe(name, "sub")
    producer = client.create_producer(name, chunking_enabled=True, batching_enabled=False)
    big = os.urandom(6_000 if SMALL else 20 * 1024 * 1024)
    producer.send(big)
    producer.send(b"after")
    first = consumer.receive(60_000)
    equal(len(first.data()), len(big), "length of the chunked message")
    if first.data() != big:
        raise AssertionError("the chunked message came with other bytes")
    equal(consumer.receive(RECEIVE_MS).data(), b"after", "the message behind it")
    client.close()


def seek_chunks(place):
    client = place.client()
    name = topic("seekchunks")
    consumer = client.subscribe(name, "sub", start_message_id_inclusive=True)
    producer = client.create_producer(name, chunking_enabled=True, batching_enabled=False)
    big = os.urandom(6_000 if SMALL else 6 * 1024 * 1024)
    producer.send(b"before")
    sought = producer.send(big)
    producer.send(b"after")
    for _ in range(2):
        equal([len(m.data()) for m in receive_all(consumer, 3)][-2:], [len(big), len(b"after")], "lengths")
        consumer.seek(sought)
        # The id of a chunked message leads to its first chunk.
        if consumer.receive(RECEIVE_MS).data() != big:
            raise AssertionError("the chunked message came with other bytes after a seek to it")
        equal(consumer.receive(RECEIVE_MS).data(), b"after", "the message behind it")
        consumer.seek(pulsar.MessageId.earliest)
    client.close()


def encryption(place):
    client = place.client()
    name = topic("encrypted")
    reader = pulsar.CryptoKeyReader(f"{place.keys}/public.pem", f"{place.keys}/private.pem")
    consumer = client.subscribe(name, "sub", crypto_key_reader=reader)
    blind = client.subscribe(name, "blind")
    producer = client.create_producer(name, encryption_key="guest", crypto_key_reader=reader)
    for i in range(20):
        producer.send(f"secret {i}".encode())
    equal([m.data() for m in receive_all(consumer, 20)], [f"secret {i}".encode() for i in range(20)], "decrypted")
    expect_silence(blind, "nothing that could be read without the key")
    client.close()


def negative_ack(place):
    client = place.client()
    name = topic("nack")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared, negative_ack_redelivery_delay_ms=100)
    publish(client, name, 10)
    messages = receive_all(consumer, 10, ack=False)
    for message in messages[3:6]:
        consumer.negative_acknowledge(message)
    for message in messages[:3] + messages[6:]:
        consumer.acknowledge(message)
    again = receive_all(consumer, 3)
    equal(sorted(m.data() for m in again), [b"m3", b"m4", b"m5"], "messages that came again")
    equal({m.redelivery_count() for m in again}, {1}, "their redelivery count")
    expect_silence(consumer)
    client.close()


def receive_or_none(consumer, millis):
    try:
        return consumer.receive(millis)
    except pulsar.Timeout:
        return None


def seek_when_connected(consumer, target):
    """A consumer that is coming back from one seek cannot do the next."""
    deadline = time.time() + RECEIVE_MS / 1000
    while True:
        try:
            return consumer.seek(target)
        except pulsar.PulsarException:
            if time.time() > deadline:
                raise
            time.sleep(0.02)


def seek_races_acks(place):
    """Whoever goes back while he acknowledges gets everything again that he has not acknowledged since."""
    client = place.client()
    name = topic("race")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared)
    publish(client, name, 50)
    for _ in range(3 if SMALL else 10):
        messages = receive_all(consumer, 25, ack=False)

        def acknowledge():
            for message in messages:
                try:
                    consumer.acknowledge(message)
                except pulsar.PulsarException:
                    pass  # it is just being closed for the seek

        racing = threading.Thread(target=acknowledge)
        racing.start()
        seek_when_connected(consumer, pulsar.MessageId.earliest)
        racing.join()
        # Some of the old ones may have arrived after the seek: they count.
        seek_when_connected(consumer, pulsar.MessageId.earliest)
    seen, deadline = set(), time.time() + RECEIVE_MS / 1000
    while len(seen) < 50 and time.time() < deadline:
        try:
            message = consumer.receive(100)
        except pulsar.Timeout:
            continue
        seen.add(message.data())
        consumer.acknowledge(message)
    equal(seen, {f"m{i}".encode() for i in range(50)}, "what came after the last seek")
    client.close()


def batch_receive(place):
    """Messages taken by the handful: each once, in order, whatever the size of the batches they were sent in."""
    client = place.client()
    name = topic("handful")
    policy = pulsar.ConsumerBatchReceivePolicy(30, 1024 * 1024, 200)
    consumer = client.subscribe(name, "sub", batch_receive_policy=policy, receiver_queue_size=40)
    producer = client.create_producer(name, batching_enabled=True, batching_max_messages=17, block_if_queue_full=True)
    count = 60 if SMALL else 2000
    for i in range(count):
        producer.send_async(str(i).encode(), lambda *_: None)
    producer.flush()
    got, deadline = [], time.time() + 30
    while len(got) < count and time.time() < deadline:
        for message in consumer.batch_receive():
            got.append(int(message.data()))
            consumer.acknowledge(message)
    equal(len(got), count, "messages taken by the handful")
    equal(got, sorted(set(got)), "their order")
    client.close()


def delayed(place):
    client = place.client()
    name = topic("delayed")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared)
    exclusive = client.subscribe(name, "at-once")
    producer = client.create_producer(name)
    producer.send(b"before")
    sent = time.time()
    producer.send(b"later", deliver_after=datetime.timedelta(seconds=2))
    producer.send(b"last", deliver_at=int((sent + 4) * 1000))
    producer.send(b"after")
    equal([m.data() for m in receive_all(consumer, 2)], [b"before", b"after"], "what comes at once")
    equal([m.data() for m in receive_all(exclusive, 4)], [b"before", b"later", b"last", b"after"], "not Shared")
    for body, delay in ((b"later", 2), (b"last", 4)):
        message = consumer.receive(RECEIVE_MS)
        waited = time.time() - sent
        equal((message.data(), message.redelivery_count()), (body, 0), "what was put off")
        # Brokers may be early by a tick, which is a second.
        if not delay - 1 <= waited < delay + 2:
            raise AssertionError(f"{body!r} was to come after {delay} s and came after {waited:.2f} s")
        consumer.acknowledge(message)
    expect_silence(consumer)
    client.close()


def repetitions(place):
    """A producer that comes back is told where it was, and what it sends again is stored once."""
    of = namespace(place, {"deduplicationEnabled": True})
    name = f"persistent://{of}/repetitions"
    client = place.client()
    consumer = client.subscribe(name, "sub")
    for first, last in ((0, 4), (2, 6)):
        producer = client.create_producer(name, producer_name="counter")
        equal(producer.last_sequence_id(), 4 if first else -1, "what the broker remembers")
        for i in range(first, last + 1):
            producer.send(f"{i}".encode(), sequence_id=i)
        producer.close()
    equal([int(m.data()) for m in receive_all(consumer, 7)], list(range(7)), "what is stored")
    expect_silence(consumer)
    client.close()


def zero_queue(place):
    client = place.client()
    name = topic("zero")
    consumers = [client.subscribe(name, "sub", pulsar.ConsumerType.Shared, receiver_queue_size=0) for _ in range(2)]
    publish(client, name, 10)
    # One of them takes five, nothing waits in the other one, so the rest is there for whoever asks.
    for at, consumer in enumerate(consumers):
        got = []
        for _ in range(5):
            message = consumer.receive()
            got.append(message.data())
            consumer.acknowledge(message)
        equal(got, [f"m{i}".encode() for i in range(5 * at, 5 * at + 5)], "messages one permit at a time")
    client.close()


def names_and_properties(place):
    client = place.client()
    name = topic("named")
    first = client.create_producer(name)
    second = client.create_producer(name)
    if first.producer_name() == second.producer_name():
        raise AssertionError("two producers got the same generated name")
    mine = client.create_producer(name, producer_name="mine")
    try:
        client.create_producer(name, producer_name="mine")
        raise AssertionError("the same producer name was let in twice")
    except pulsar.ProducerBusy:
        pass
    consumer = client.subscribe(name, "sub", initial_position=pulsar.InitialPosition.Earliest)
    mine.send(b"x", properties={"a": "1", "b": "ü"}, partition_key="key", event_timestamp=12345)
    message = consumer.receive(RECEIVE_MS)
    equal(message.properties(), {"a": "1", "b": "ü"}, "properties")
    equal(message.partition_key(), "key", "key")
    equal(message.event_timestamp(), 12345, "event time")
    client.close()


def http_lookup(place):
    client = place.client(url=place.http)
    name = topic("http")
    consumer = client.subscribe(name, "sub")
    publish(client, name, 5)
    equal(len(receive_all(consumer, 5)), 5, "messages after a lookup over HTTP")
    client.close()


def bad_names(place):
    client = place.client(operation_timeout_seconds=3)
    for name in ("a/b", "persistent://public/default", "kafka://a/b/c", "persistent://no-such-tenant/ns/t"):
        try:
            client.create_producer(name)
        except pulsar.PulsarException:
            continue
        raise AssertionError(f"a producer was created on {name}")
    client.close()


class RepeatAtOwner(urllib.request.HTTPRedirectHandler):
    """A broker of a cluster redirects to the topic's owner. By default urllib follows that only for a GET."""

    def redirect_request(self, req: urllib.request.Request, fp: object, code: int, msg: str, headers: object,
                         newurl: str) -> urllib.request.Request:
        return urllib.request.Request(newurl, data=req.data, headers=req.headers, method=req.get_method())


def put(place, path, body):
    request = urllib.request.Request(f"{place.http}/admin/v2/{path}", data=body.encode(), method="PUT",
                                     headers={"Content-Type": "application/json"})
    with urllib.request.build_opener(RepeatAtOwner).open(request, timeout=20) as answer:
        return answer.status


def namespace(place, policies):
    """Makes a namespace with these policies."""
    name = f"public/ns-{uuid.uuid4().hex[:8]}"
    equal(put(place, f"namespaces/{name}", json.dumps(policies)), 204, "status of its making")
    return name


def partitioned(place, name, partitions):
    """Makes a partitioned topic."""
    local = name.rsplit("/", 1)[1]
    equal(put(place, f"persistent/public/default/{local}/partitions", str(partitions)), 204, "status of its making")
    return name


def partitions_by_key(place):
    client = place.client()
    name = partitioned(place, topic("parts"), 4)
    equal(sorted(client.get_topic_partitions(name)), [f"{name}-partition-{i}" for i in range(4)], "partitions")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared)
    producer = client.create_producer(name)
    for i in range(60):
        producer.send(f"{i % 6}:{i}".encode(), partition_key=f"key{i % 6}")
    partition_of, last_of = {}, {}
    for message in receive_all(consumer, 60):
        key, number = message.data().decode().split(":")
        equal(message.partition_key(), f"key{key}", "key")
        equal(partition_of.setdefault(key, message.topic_name()), message.topic_name(), f"partition of key{key}")
        if int(number) <= last_of.get(key, -1):
            raise AssertionError(f"order of key{key}: {number} after {last_of[key]}")
        last_of[key] = int(number)
    if len(set(partition_of.values())) < 2:
        raise AssertionError(f"all keys went to one partition: {partition_of}")
    client.close()


def partitions_round_robin(place):
    client = place.client()
    name = partitioned(place, topic("robin"), 3)
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Failover)
    producer = client.create_producer(name, message_routing_mode=pulsar.PartitionsRoutingMode.RoundRobinDistribution)
    for i in range(30):
        producer.send(f"m{i}".encode())
    topics = [m.topic_name() for m in receive_all(consumer, 30)]
    equal(sorted(set(topics)), [f"{name}-partition-{i}" for i in range(3)], "partitions that got messages")
    client.close()


def pattern(place):
    client = place.client()
    prefix = uuid.uuid4().hex[:8]
    names = [f"persistent://public/default/{prefix}-{kind}" for kind in ("a1", "a2", "b1")]
    for name in names:
        publish(client, name, 5)
    parts = partitioned(place, f"persistent://public/default/{prefix}-a3", 2)
    publish(client, parts, 4)
    consumer = client.subscribe(re.compile(f"persistent://public/default/{prefix}-a.*"), "sub",
                                initial_position=pulsar.InitialPosition.Earliest)
    seen = {}
    for message in receive_all(consumer, 14):
        seen[message.topic_name()] = seen.get(message.topic_name(), 0) + 1
    equal(sum(seen.values()), 14, "messages of all topics that match")
    equal(any("-b1" in name for name in seen), False, "messages of a topic that does not match")
    expect_silence(consumer)
    client.close()


def readers(place):
    client = place.client()
    name = topic("reader")
    ids = publish(client, name, 10)
    reader = client.create_reader(name, pulsar.MessageId.earliest)
    equal([reader.read_next(RECEIVE_MS).data() for _ in range(10)], [f"m{i}".encode() for i in range(10)], "all of it")
    equal(reader.has_message_available(), False, "more at the end")
    publish(client, name, 1)
    equal(reader.has_message_available(), True, "more after a publish")
    equal(reader.read_next(RECEIVE_MS).data(), b"m0", "what came")
    reader.close()
    reader = client.create_reader(name, ids[4])
    equal(reader.read_next(RECEIVE_MS).data(), b"m5", "the first one after the start")
    reader.close()
    reader = client.create_reader(name, ids[4], start_message_id_inclusive=True)
    equal(reader.read_next(RECEIVE_MS).data(), b"m4", "the start itself")
    reader.seek(ids[8])
    equal(reader.read_next(RECEIVE_MS).data(), b"m8", "the place sought, as the reader includes its start")
    reader.close()
    reader = client.create_reader(name, pulsar.MessageId.latest)
    equal(reader.has_message_available(), False, "anything at the latest position")
    publish(client, name, 1)
    equal(reader.read_next(RECEIVE_MS).data(), b"m0", "what came later")
    client.close()


def table_view(place):
    if pulsar.__version__ == "3.5.0":
        raise Gap("version 3.5.0 of the Python client has no table views")
    client = place.client()
    name = topic("table")
    # Beside clients of other languages, which describe texts in another way.
    producer = client.create_producer(name, schema=pulsar.schema.StringSchema())
    for key, value in [("a", "1"), ("b", "2"), ("a", "3")]:
        producer.send(value, partition_key=key)
    view = client.create_table_view(name, schema=pulsar.schema.StringSchema())
    equal((len(view), view.get("a")), (2, "3"), "keys, and the newest of one")
    producer.send("4", partition_key="c")
    deadline = time.time() + RECEIVE_MS / 1000
    while view.get("c") is None and time.time() < deadline:
        time.sleep(0.01)
    equal(view.get("c"), "4", "what came later")
    client.close()


def compact(place: Place, name: str) -> None:
    path = f"{name.replace('://', '/')}/compaction"
    put(place, path, "")
    deadline = time.time() + RECEIVE_MS / 1000
    status = "RUNNING"
    while status == "RUNNING" and time.time() < deadline:
        time.sleep(0.02)
        with urllib.request.urlopen(f"{place.http}/admin/v2/{path}", timeout=20) as answer:
            status = json.load(answer)["status"]
    equal(status, "SUCCESS", "the status of the compaction")


def compaction(place: Place) -> None:
    client = place.client()
    name = topic("compacted")
    schema = pulsar.schema.StringSchema()
    producer = client.create_producer(name, schema=schema, compression_type=pulsar.CompressionType.LZ4,
                                      batching_enabled=True, batching_max_publish_delay_ms=3_600_000)

    def send(*messages: str) -> None:
        """Sends one batch. A message is `key=value`; `key=` deletes the key."""
        for message in messages:
            key, value = message.split("=")
            producer.send_async(value, lambda _result, _id: None, partition_key=key)
        producer.flush()

    send("a=1", "b=1", "c=1", "d=1")
    send("a=2", "e=1", "c=")
    compact(place, name)
    reader = client.create_reader(name, pulsar.MessageId.earliest, schema=schema, is_read_compacted=True)
    got = []
    while reader.has_message_available():
        message = reader.read_next(RECEIVE_MS)
        got.append(f"{message.partition_key()}={message.value()}")
    equal(got, ["b=1", "d=1", "a=2", "e=1"], "the latest value of each key")
    for attempt in ("first", "after the acks"):
        consumer = client.subscribe(name, "s", schema=schema, is_read_compacted=True,
                                    initial_position=pulsar.InitialPosition.Earliest)
        send(f"d={attempt}")
        keys = []
        while not keys or message.value() != attempt:
            message = consumer.receive(RECEIVE_MS)
            consumer.acknowledge(message)
            keys.append(message.partition_key())
        equal("".join(keys), "bdaed" if attempt == "first" else "d", f"the keys, {attempt}")
        consumer.close()
    if pulsar.__version__ != "3.5.0":
        send("b=2", "d=")
        view = client.create_table_view(name, schema=schema)
        equal((len(view), [view.get(key) for key in "abe"]), (3, ["2", "2", "1"]), "the table")
    client.close()


def seek(place):
    client = place.client()
    name = topic("seek")
    consumer = client.subscribe(name, "sub")
    ids = publish(client, name, 5)
    time.sleep(0.005)  # so that a time is between them
    ids += publish(client, name, 5, first=5)
    before = receive_all(consumer, 10)
    consumer.seek(ids[3])
    # An inclusive subscription begins at the place sought, an ordinary one after it.
    equal([m.data() for m in receive_all(consumer, 6)], [f"m{i}".encode() for i in range(4, 10)], "after a seek by id")
    consumer.seek(pulsar.MessageId.earliest)
    equal([m.data() for m in receive_all(consumer, 10)], [f"m{i}".encode() for i in range(10)], "from the beginning")
    moment = before[6].publish_timestamp()
    consumer.seek(moment)
    first = next(m for m in before if m.publish_timestamp() >= moment)
    equal(consumer.receive(RECEIVE_MS).data(), first.data(), "the first message of that moment")
    consumer.seek(pulsar.MessageId.latest)
    expect_silence(consumer)
    client.close()


def last_message_id(place):
    client = place.client()
    name = topic("last")
    consumer = client.subscribe(name, "sub")
    ids = publish(client, name, 3)
    last = consumer.get_last_message_id()
    equal((last.ledger_id(), last.entry_id()), (ids[-1].ledger_id(), ids[-1].entry_id()), "last message id")
    client.close()


def unsubscribe(place):
    client = place.client()
    name = topic("unsubscribe")
    consumer = client.subscribe(name, "sub")
    publish(client, name, 3)
    consumer.unsubscribe()
    # A new subscription of the same name knows nothing of the old one.
    consumer = client.subscribe(name, "sub", initial_position=pulsar.InitialPosition.Latest)
    expect_silence(consumer)
    client.close()


def dead_letters(place):
    client = place.client()
    name = topic("dead")
    policy = pulsar.ConsumerDeadLetterPolicy(max_redeliver_count=2, dead_letter_topic=f"{name}-DLQ",
                                             initial_subscription_name="kept")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared, negative_ack_redelivery_delay_ms=100,
                                dead_letter_policy=policy)
    publish(client, name, 1)
    for _ in range(3):
        consumer.negative_acknowledge(consumer.receive(RECEIVE_MS))
    dead = client.subscribe(f"{name}-DLQ", "kept")
    equal(receive_all(dead, 1)[0].data(), b"m0", "the dead letter")
    expect_silence(consumer, "no more of the message")
    client.close()


def give_up_after(place, name, deliveries):
    """The subscription gives up what was delivered so often."""
    client = place.client()
    client.subscribe(name, "sub", pulsar.ConsumerType.Shared).close()
    client.close()
    path = f"persistent/public/default/{name.rsplit('/', 1)[1]}/subscription/sub/properties"
    equal(put(place, path, json.dumps({"hulse.dead-letter.max-deliveries": str(deliveries)})), 204, "its status")


def receive_dead_letters(client, name, count):
    """Nobody has subscribed to them before."""
    dead = client.subscribe(f"{name}-sub-DLQ", "later", initial_position=pulsar.InitialPosition.Earliest)
    messages = receive_all(dead, count)
    expect_silence(dead, "no dead letter twice")
    return messages


def dead_letters_of_subscription(place):
    """The broker moves them, one message out of a batch."""
    name = topic("given-up")
    give_up_after(place, name, 2)
    client = place.client()
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared, negative_ack_redelivery_delay_ms=500,
                                batch_index_ack_enabled=True)
    producer = client.create_producer(name, batching_enabled=True, batching_max_publish_delay_ms=200,
                                      compression_type=pulsar.CompressionType.ZLib)
    for i in range(5):
        producer.send_async(f"m{i}".encode(), lambda *_: None, properties={"number": str(i)}, partition_key=f"k{i}")
    producer.flush()
    for message in receive_all(consumer, 5, ack=False):
        if message.data() == b"m3":
            consumer.negative_acknowledge(message)
        else:
            consumer.acknowledge(message)
    again = consumer.receive(RECEIVE_MS)
    equal((again.data(), again.redelivery_count()), (b"m3", 1), "the second delivery")
    consumer.negative_acknowledge(again)
    expect_silence(consumer, "no third delivery")
    dead, = receive_dead_letters(client, name, 1)
    equal((dead.data(), dead.partition_key(), dead.properties()["number"]), (b"m3", "k3", "3"), "the dead letter")
    equal((dead.properties()["REAL_TOPIC"], dead.properties()["REAL_SUBSCRIPTION"]), (name, "sub"), "its origin")
    client.close()


def dead_letters_of_both(place):
    """The client has a policy of its own: whoever allows less moves the message, and nobody else does."""
    for deliveries in (2, 3, 6):
        name = topic("both")
        give_up_after(place, name, deliveries)
        client = place.client()
        policy = pulsar.ConsumerDeadLetterPolicy(max_redeliver_count=2)
        consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared, negative_ack_redelivery_delay_ms=100,
                                    dead_letter_policy=policy)
        publish(client, name, 1)
        for _ in range(min(deliveries, 3)):
            consumer.negative_acknowledge(consumer.receive(RECEIVE_MS))
        expect_silence(consumer, "no more of the message")
        equal(receive_dead_letters(client, name, 1)[0].data(), b"m0", f"the dead letter after {deliveries} deliveries")
        client.close()


def retry_topic(place):
    if not hasattr(pulsar.Consumer, "reconsume_later"):
        raise Gap("the Python client cannot send a message to a retry topic: it has no `reconsume_later`")
    raise AssertionError("this client has reconsume_later: it is time to play the scenario")


def together(place):
    """Work for the guests of all languages at once. Each sends batches, compressed in its own way, to one Key_Shared
    subscription. Whoever takes a message says so in a second topic before he acknowledges it; there each guest sees that
    every message was taken once, and those of a key in order. Without GUEST_TOGETHER, how many come, it is alone."""
    guests = int(os.environ.get("GUEST_TOGETHER", 0))
    name = "persistent://public/default/together" if guests else topic("together")
    client, me = place.client(), f"python-{uuid.uuid4().hex[:8]}"
    team = client.subscribe(name, "team", pulsar.ConsumerType.KeyShared, batch_index_ack_enabled=True)
    everybody = client.subscribe(f"{name}-taken", me)
    stats, deadline = f"{place.http}/admin/v2/{name.replace('://', '/')}-taken/stats", time.time() + 3 * RECEIVE_MS / 1000
    while True:
        with urllib.request.urlopen(stats, timeout=20) as answer:
            present = len(json.load(answer)["subscriptions"])
        if present >= max(guests, 1):
            break
        if time.time() > deadline:
            raise AssertionError(f"only {present} of {guests} guests came")
        time.sleep(0.05)
    producer = client.create_producer(name, compression_type=pulsar.CompressionType.ZSTD, batching_enabled=True,
                                      batching_type=pulsar.BatchingType.KeyBased)
    for i in range(100):
        producer.send_async(f"{me}-{i % 10} {i // 10}".encode(), lambda *_: None, partition_key=f"{me}-{i % 10}")
    producer.flush()
    says, taken, deadline = client.create_producer(f"{name}-taken"), [], time.time() + 3 * RECEIVE_MS / 1000
    while len(taken) < 100 * max(guests, 1) and time.time() < deadline:
        if (message := receive_or_none(team, 5)) is not None:
            says.send(message.data())
            team.acknowledge(message)
        while (message := receive_or_none(everybody, 1)) is not None:
            taken.append(message.data().decode().split())
            everybody.acknowledge(message)
    numbers = {}
    for key, number in taken:
        numbers.setdefault(key, []).append(int(number))
    equal(len(taken), 100 * max(guests, 1), "messages that were taken")
    for key, got in numbers.items():
        equal(got, list(range(len(got))), f"messages of {key}")
    client.close()


class Person(pulsar.schema.Record):
    """What is published with a schema."""
    name = pulsar.schema.String()
    age = pulsar.schema.Integer()


class OtherPerson(pulsar.schema.Record):
    """The same with another type of a field."""
    name = pulsar.schema.String()
    age = pulsar.schema.String()


OtherPerson.__name__ = "Person"


def schemas(place):
    client = place.client()
    name = topic("schema")
    equal_schema, other = pulsar.schema.JsonSchema(Person), pulsar.schema.JsonSchema(OtherPerson)
    producers = [client.create_producer(name, schema=equal_schema) for _ in range(2)]
    consumer = client.subscribe(name, "sub", schema=equal_schema)
    for age, producer in enumerate(producers):
        producer.send(Person(name="Ada", age=age))
    got = receive_all(consumer, 2)
    equal([(m.value().name, m.value().age) for m in got], [("Ada", 0), ("Ada", 1)], "values")
    for refused in (lambda: client.create_producer(name, schema=other),
                    lambda: client.subscribe(name, "other", schema=other)):
        try:
            refused()
            raise AssertionError("another type of a field was let in")
        except pulsar.IncompatibleSchema:
            pass
    name = topic("text")
    consumer = client.subscribe(name, "sub", schema=pulsar.schema.StringSchema())
    client.create_producer(name, schema=pulsar.schema.StringSchema()).send("wörds")
    equal(receive_all(consumer, 1)[0].value(), "wörds", "the text")
    client.close()


def thousand_producers(place):
    """All on the one connection that a client has per broker unless told otherwise."""
    client = place.client()
    name = topic("thousand")
    count = 20 if SMALL else 1000
    consumer = client.subscribe(name, "sub")
    producers = [client.create_producer(name) for _ in range(count)]
    equal(len({producer.producer_name() for producer in producers}), count, "different names")
    local = name.rsplit("/", 1)[1]
    with urllib.request.urlopen(f"{place.http}/admin/v2/persistent/public/default/{local}/stats", timeout=20) as answer:
        publishers = json.load(answer)["publishers"]
    equal((len(publishers), len({one["address"] for one in publishers})), (count, 1), "producers and connections")
    for i, producer in enumerate(producers):
        producer.send_async(f"m{i}".encode(), lambda *_: None)
    equal(len({message.data() for message in receive_all(consumer, count)}), count, "different messages")
    client.close()


def non_persistent(place):
    client = place.client()
    name = "non-" + topic("volatile")
    producer = client.create_producer(name)
    producer.send(b"nobody is there")
    earliest = pulsar.InitialPosition.Earliest
    consumers = [client.subscribe(name, "sub", pulsar.ConsumerType.Shared, initial_position=earliest),
                 client.subscribe(name, "second")]
    for i in range(20):
        producer.send(f"m{i}".encode())
    for consumer in consumers:
        got = [m.data() for m in receive_all(consumer, 20, ack=False)]
        equal(got, [f"m{i}".encode() for i in range(20)], "messages while somebody was there")
    # Nothing is kept: what was not acknowledged does not come again.
    consumers[0].close()
    producer.send(b"nobody is there")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared, initial_position=earliest)
    expect_silence(consumer, "nothing that was published before")
    producer.send(b"later")
    equal(consumer.receive(RECEIVE_MS).data(), b"later", "the next message")
    client.close()


def access_modes(place):
    client = place.client()
    name = topic("access")
    mode = pulsar.ProducerAccessMode
    first = client.create_producer(name, access_mode=mode.Exclusive)
    for refused in (mode.Exclusive, mode.Shared):
        try:
            client.create_producer(name, access_mode=refused)
            raise AssertionError(f"a {refused} producer was let in beside an exclusive one")
        except (pulsar.ProducerFenced, pulsar.ProducerBusy):
            pass
    first.send(b"one")
    second = client.create_producer(name, access_mode=mode.ExclusiveWithFencing)
    second.send(b"two")
    try:
        first.send(b"three")
        raise AssertionError("a fenced producer published")
    except pulsar.PulsarException:
        pass
    consumer = client.subscribe(name, "sub", initial_position=pulsar.InitialPosition.Earliest)
    equal([m.data() for m in receive_all(consumer, 2)], [b"one", b"two"], "what was published")
    client.close()


def wait_for_exclusive(place):
    client = place.client()
    name = topic("wait")
    first = client.create_producer(name, access_mode=pulsar.ProducerAccessMode.Exclusive)
    came = []
    waiting = threading.Thread(daemon=True, target=lambda: came.append(
        client.create_producer(name, access_mode=pulsar.ProducerAccessMode.WaitForExclusive)))
    waiting.start()
    first.send(b"one")
    waiting.join(QUIET_MS / 1000)
    equal(came, [], "who had its turn beside the first")
    first.close()
    waiting.join(RECEIVE_MS / 1000)
    equal(len(came), 1, "who had its turn after the first")
    came[0].send(b"two")
    consumer = client.subscribe(name, "sub", initial_position=pulsar.InitialPosition.Earliest)
    equal([m.data() for m in receive_all(consumer, 2)], [b"one", b"two"], "what was published")
    client.close()


def send_through_kills(place, client, name, total):
    """A producer that keeps sending while the broker is killed, twice; returns when it has every receipt."""
    producer = client.create_producer(name, block_if_queue_full=True, max_pending_messages=total // 3)
    confirmed, failed = {}, []

    def sent(i):
        def callback(result, message_id):
            if result == pulsar.Result.Ok:
                confirmed[i] = message_id
            else:
                failed.append((i, result))
        return callback

    def restart():
        place.kill()
        under_way.append(len(asked) - len(confirmed))
        place.start()

    asked, under_way, restarts = [], [], []
    for i in range(total):
        producer.send_async(f"{i}".encode(), sent(i))
        asked.append(i)
        # The producer goes on meanwhile, until its queue is full.
        if i in (total // 4, total // 3 * 2):
            for before in restarts:
                before.join()
            restarts.append(threading.Thread(target=restart))
            restarts[-1].start()
    restarts[-1].join()
    if 0 in under_way:
        raise AssertionError(f"nothing was under way at a kill: {under_way}")
    producer.flush()
    deadline = time.time() + 60
    while len(confirmed) + len(failed) < total and time.time() < deadline:
        time.sleep(0.05)
    equal(failed, [], "sends that failed although the client may send again")
    equal(len(confirmed), total, "receipts")


def kill_with_resend(place):
    """A broker killed under a producer that keeps sending: everything confirmed is there, in the order it was sent."""
    client = place.client()
    name = topic("kill")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Exclusive)
    total = 60 if SMALL else 3000
    send_through_kills(place, client, name, total)
    first_seen, deadline = [], time.time() + 60
    known = set()
    while len(known) < total and time.time() < deadline:
        message = consumer.receive(RECEIVE_MS)
        number = int(message.data())
        if number not in known:
            known.add(number)
            first_seen.append(number)
        consumer.acknowledge(message)
    equal(len(known), total, "confirmed messages that arrived")
    equal(first_seen, sorted(first_seen), "order of first deliveries")
    client.close()


def sends_until_killed(url, name, total):
    """A producer in a process of its own: it goes on after the last message that the broker has of it."""
    client = Place(url, None, None).client()
    producer = client.create_producer(name, "crashes", block_if_queue_full=True)
    for number in range(producer.last_sequence_id() + 1, total):
        producer.send_async(str(number).encode(), lambda result, message_id: None, sequence_id=number)
    producer.flush()
    client.close()


def producer_crash(place):
    """A producer's process is killed again and again while it sends: each message is stored once, in order."""
    of = namespace(place, {"deduplicationEnabled": True})
    name = f"persistent://{of}/crashes"
    client = place.client()
    consumer = client.subscribe(name, "sub")
    total, got, killed = 600 if SMALL else 20000, [], 0
    for part in (1, 2, 3, 4):
        command = [sys.executable, __file__, "--sends-until-killed", place.url, name, str(total)]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        while len(got) < total * part // 4:
            got.append(int(receive_all(consumer, 1)[0].data()))
        if part < 4:
            process.send_signal(signal.SIGKILL)
        killed += process.wait() == -signal.SIGKILL
    if not killed and not SMALL:
        raise AssertionError("every producer was done before it could be killed")
    equal(got, list(range(total)), "what came")
    expect_silence(consumer)
    client.close()


def graceful_stop(place):
    """A stop by SIGTERM keeps acknowledgements, and clients come back by themselves."""
    client = place.client()
    name = topic("stop")
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared)
    producer = client.create_producer(name)
    for i in range(20):
        producer.send(f"m{i}".encode())
    messages = receive_all(consumer, 20, ack=False)
    for message in messages[:15]:
        consumer.acknowledge(message)
    time.sleep(0.5)  # the client groups acknowledgements for 100 ms
    equal(place.stop(), 0, "exit code after SIGTERM")
    place.start()
    got = {m.data() for m in receive_all(consumer, 5)}
    equal(got, {f"m{i}".encode() for i in range(15, 20)}, "unacknowledged messages after the restart")
    producer.send(b"after")
    equal(consumer.receive(RECEIVE_MS).data(), b"after", "a message after the restart")
    client.close()


def migration(place):
    """The cluster moves to another one: who publishes goes there at once, who consumes when nothing is left behind."""
    there = OwnBroker(place.binary, place.keys)
    client = place.client()
    name = topic("migration")
    behind, done = (client.subscribe(name, subscription) for subscription in ("behind", "done"))
    producer = client.create_producer(name, "p")
    producer.send(b"here")
    receive_all(done, 1)
    request = urllib.request.Request(
        f"{place.http}/admin/v2/clusters/standalone/migrate?migrated=true", method="POST",
        data=json.dumps({"brokerServiceUrl": there.url}).encode(), headers={"Content-Type": "application/json"})
    urllib.request.urlopen(request).close()
    # The subscription that has nothing left is made anew in the other cluster: it must be there before the message.
    other = there.client()
    deadline = time.time() + RECEIVE_MS / 1000
    stats = f"{there.http}/admin/v2/persistent/public/default/{name.rsplit('/', 1)[1]}/subscriptions"
    while time.time() < deadline:
        try:
            with urllib.request.urlopen(stats) as answer:
                if "done" in json.load(answer):
                    break
        except urllib.error.HTTPError:
            pass
        time.sleep(0.05)
    producer.send(b"there")
    equal(done.receive(RECEIVE_MS).data(), b"there", "what came after the migration")
    equal([m.data() for m in receive_all(behind, 1)], [b"here"], "what was left behind")
    late = client.create_producer(name, "late")
    late.send(b"late")
    equal(done.receive(RECEIVE_MS).data(), b"late", "what a producer sent that came after the migration")
    reader = other.create_reader(name, pulsar.MessageId.earliest)
    equal([reader.read_next(RECEIVE_MS).data() for _ in range(2)], [b"there", b"late"], "what is in the other cluster")
    client.close()
    other.close()
    there.kill()
    shutil.rmtree(there.directory, ignore_errors=True)


def non_persistent_drops(place):
    client = place.client()
    name = topic("passing").replace("persistent://", "non-persistent://")
    producer = client.create_producer(name)
    # Who comes later has missed it.
    producer.send(b"to nobody")
    consumers = [client.subscribe(name, "shared", consumer_type=pulsar.ConsumerType.Shared) for _ in range(2)]
    alone = client.subscribe(name, "alone", receiver_queue_size=2)
    for i in range(10):
        producer.send(f"m{i}".encode())
    # Turn by turn.
    equal([len(receive_all(consumer, 5)) for consumer in consumers], [5, 5], "shared by two")
    # Beyond what its queue asked for, everything is dropped, and nothing comes again.
    equal([m.data() for m in receive_all(alone, 2, ack=False)], [b"m0", b"m1"], "what there was room for")
    alone.redeliver_unacknowledged_messages()
    expect_silence(alone)
    producer.send(b"later")
    equal(alone.receive(RECEIVE_MS).data(), b"later", "what came when there was room again")
    # A subscription is gone with its consumers, an unsubscribed one at once.
    alone.unsubscribe()
    alone = client.subscribe(name, "alone", consumer_type=pulsar.ConsumerType.Failover,
                             initial_position=pulsar.InitialPosition.Earliest)
    expect_silence(alone)
    producer.send(b"for all")
    equal(alone.receive(RECEIVE_MS).data(), b"for all", "what a failover consumer gets")
    client.close()


def non_persistent_reader(place):
    if pulsar.__version__ == "3.5.0":
        raise Gap("version 3.5.0 of the Python client crashes when it reads from a non-persistent topic")
    client = place.client()
    name = "non-" + topic("passing")
    producer = client.create_producer(name)
    reader = client.create_reader(name, pulsar.MessageId.earliest)
    producer.send(b"for all")
    equal(reader.read_next(RECEIVE_MS).data(), b"for all", "what a reader gets")
    client.close()


def backlog_quota(place):
    """A full backlog refuses producers, or holds them until somebody has consumed."""
    for policy in "producer_exception", "producer_request_hold":
        quota = {"limitSize": 3000, "limitTime": -1, "policy": policy}
        room = namespace(place, {"backlog_quota_map": {"destination_storage": quota}})
        name = f"persistent://{room}/full"
        client = place.client(operation_timeout_seconds=5)
        consumer = client.subscribe(name, "sub")
        producer = client.create_producer(name)
        for _ in range(4):
            producer.send(b"x" * 1000)
        producer.close()
        try:
            client.create_producer(name)
            raise AssertionError(f"{policy}: a producer was created on a full topic")
        except pulsar.PulsarException:
            pass
        consumer.acknowledge_cumulative(receive_all(consumer, 4, ack=False)[-1])
        client.close()  # what was acknowledged is sent
        client = place.client()
        client.create_producer(name).send(b"room")
        equal(client.subscribe(name, "sub").receive(RECEIVE_MS).data(), b"room", f"{policy}: what came later")
        client.close()


def partitions_on_use(place):
    """A topic that nobody has made gets the partitions that its namespace wants."""
    wanted = {"allowAutoTopicCreation": True, "topicType": "partitioned", "defaultNumPartitions": 3}
    name = f"persistent://{namespace(place, {'autoTopicCreationOverride': wanted})}/wide"
    client = place.client()
    consumer = client.subscribe(name, "sub", pulsar.ConsumerType.Shared)
    producer = client.create_producer(name, message_routing_mode=pulsar.PartitionsRoutingMode.RoundRobinDistribution)
    for i in range(9):
        producer.send(f"m{i}".encode())
    topics = {m.topic_name() for m in receive_all(consumer, 9)}
    equal(sorted(topics), [f"{name}-partition-{i}" for i in range(3)], "partitions that got messages")
    client.close()


def filters(place):
    """A consumer gets the messages that it asked for, also out of batches, also after the broker was killed."""
    client = place.client()
    name = topic("filters")
    wanted = {"hulse.filter": "properties.region == 'eu' && int(properties.n) % 2 == 0"}
    # A batch of which some messages are left out is acknowledged message by message, or never.
    consumer = client.subscribe(name, "some", pulsar.ConsumerType.Shared, properties=wanted, batch_index_ack_enabled=True)
    everything = client.subscribe(name, "all")
    producer = client.create_producer(name, batching_enabled=True, batching_max_messages=10,
                                      compression_type=pulsar.CompressionType.ZSTD)
    for n in range(100):
        properties = {"region": "eu" if n % 3 else "us", "n": str(n)}
        producer.send_async(str(n).encode(), None, properties=properties)
    producer.flush()
    expected = {str(n).encode() for n in range(100) if n % 3 and n % 2 == 0}
    equal(len(receive_all(everything, 100)), 100, "messages without a filter")
    before = {m.data() for m in receive_all(consumer, 15)}
    place.kill()
    place.start()
    # What was acknowledged just before the kill may come again; nothing else may.
    after = set()
    while True:
        try:
            message = consumer.receive(RECEIVE_MS if before | after != expected else QUIET_MS)
        except pulsar.Timeout:
            break
        consumer.acknowledge(message)
        after.add(message.data())
    equal(before | after, expected, "messages that were asked for")
    path = name.replace("://", "/")
    deadline = time.time() + 20
    while True:
        with urllib.request.urlopen(f"{place.http}/admin/v2/{path}/stats") as answer:
            some = json.load(answer)["subscriptions"]["some"]
        if some["msgBacklog"] == 0 or time.time() > deadline:
            break
        time.sleep(0.1)
    equal((some["msgBacklog"], some["unackedMessages"]), (0, 0), "what is left when all was acknowledged")
    try:
        client.subscribe(name, "wrong", properties={"hulse.filter": "properties.n >"})
        raise AssertionError("a filter with a mistake was taken")
    except pulsar.PulsarException:
        pass
    client.close()


SCENARIOS = [together, exclusive, initial_positions, shared, key_shared, key_shared_churn, failover, batches_and_partial_acks,
             cumulative, chunks, encryption, negative_ack, seek_races_acks, batch_receive,
             delayed, repetitions, zero_queue, names_and_properties, http_lookup, bad_names,
             partitions_by_key, partitions_round_robin, pattern, readers, table_view, seek, last_message_id, unsubscribe,
             dead_letters, dead_letters_of_subscription, dead_letters_of_both, retry_topic,
             access_modes, wait_for_exclusive, seek_chunks, schemas, thousand_producers, non_persistent,
             non_persistent_drops, non_persistent_reader, backlog_quota, partitions_on_use, producer_crash,
             compaction]
OWN_SCENARIOS = [kill_with_resend, graceful_stop, migration, filters]


def main(arguments):
    if arguments and arguments[0] == "--sends-until-killed":
        return sends_until_killed(arguments[1], arguments[2], int(arguments[3]))
    own = arguments and arguments[0] == "--own"
    if len(arguments) < 3:
        sys.exit(__doc__)
    wanted = arguments[3:]
    place = None if own else Place(arguments[0], arguments[1], arguments[2])
    failures = 0
    for scenario in OWN_SCENARIOS if own else SCENARIOS:
        if wanted and scenario.__name__ not in wanted:
            continue
        here = OwnBroker(arguments[1], arguments[2]) if own else place
        try:
            scenario(here)
            print(f"ok {scenario.__name__}", flush=True)
        except Gap as gap:
            print(f"gap {scenario.__name__}: {gap}", flush=True)
        except Exception as problem:  # every scenario is reported, whatever went wrong in it
            failures += 1
            reason = f"{type(problem).__name__}: {problem}".replace("\n", " ")
            print(f"FAILED {scenario.__name__}: {reason}", flush=True)
            traceback.print_exc()
        finally:
            if own:
                here.kill()
                shutil.rmtree(here.directory, ignore_errors=True)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main(sys.argv[1:])
