"""Uses a broker over TLS with each authentication method.

xtask/src/security.rs describes the arguments.
"""

import json
import sys
import time
from pathlib import Path

import pulsar

REFRESH_SECONDS = 12

URL: str = sys.argv[1]
DIRECTORY: Path = Path(sys.argv[2])


def read(name: str) -> str:
    return (DIRECTORY / name).read_text()


def exchange(authentication: pulsar.Authentication, topic: str, seconds: int = 0) -> None:
    """Sends and receives at least ten messages, for at least the given time."""
    client = pulsar.Client(
        read("web.url") if topic.endswith("-https") else URL,
        authentication=authentication,
        tls_trust_certs_file_path=str(DIRECTORY / "ca.pem"),
        tls_validate_hostname=True,
        logger=pulsar.FileLogger(pulsar.LoggerLevel.Info, str(DIRECTORY / "python.log")),
    )
    try:
        consumer = client.subscribe(topic, "s")
        producer = client.create_producer(topic)
        for number in range(max(10, seconds)):
            payload = str(number).encode() * 50_000
            producer.send(payload)
            message = consumer.receive(30_000)
            assert message.data() == payload, "the message was not received unchanged"
            consumer.acknowledge(message)
            time.sleep(1 if seconds else 0)
    finally:
        client.close()


def refresh(topic: str) -> None:
    supplied: set[str] = set()

    def supply() -> str:
        token = read("short.token")
        supplied.add(token)
        return token

    exchange(pulsar.AuthenticationToken(supply), topic, REFRESH_SECONDS)
    assert len(supplied) >= 2, "no new token was requested"


def forbidden(topic: str) -> None:
    try:
        exchange(pulsar.AuthenticationToken(read("stranger.token")), topic)
    except pulsar.AuthorizationError:
        return
    raise AssertionError("a role without permissions was served")


def run(scenario: str) -> None:
    topic = f"python-{scenario}"
    scenario = scenario.removesuffix("-https")
    if scenario == "token":
        exchange(pulsar.AuthenticationToken(read("app.token")), topic)
    elif scenario == "tls":
        files = (str(DIRECTORY / name) for name in ("app.cert.pem", "app.key.pem"))
        exchange(pulsar.AuthenticationTLS(*files), topic)
    elif scenario == "basic":
        basic = json.loads(read("basic.json"))
        exchange(pulsar.AuthenticationBasic(basic["userId"], basic["password"]), topic)
    elif scenario == "oauth2":
        settings = json.loads(read("oauth2.json"))
        parameters = {
            "issuer_url": settings["issuerUrl"],
            "private_key": str(DIRECTORY / "oauth2-client.json"),
            "audience": settings["audience"],
        }
        exchange(pulsar.AuthenticationOauth2(json.dumps(parameters)), topic)
    else:
        {"refresh": refresh, "forbidden": forbidden}[scenario](topic)


def main() -> None:
    for scenario in sys.argv[3:]:
        try:
            run(scenario)
            print(f"ok {scenario}", flush=True)
        except (pulsar.PulsarException, AssertionError) as error:
            print(f"FAILED {scenario}: {error!r}", flush=True)


if __name__ == "__main__":
    main()
