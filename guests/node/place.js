/** Where the broker is, and one that may be killed. */
'use strict';

const { randomBytes } = require('crypto');
const { spawn } = require('child_process');
const fs = require('fs');
const os = require('os');
const path = require('path');
const { Producer, Consumer, logLevel } = require('pulsar-flex');
const { RECEIVE_MS, sleep, equal } = require('./asking');

const topic = (name) => `persistent://public/default/node-${name}-${randomBytes(4).toString('hex')}`;

/** Where the broker is. */
class Place {
  constructor(url, http) {
    this.address = url.replace('pulsar://', '');
    this.http = http;
  }

  common() {
    return { discoveryServers: [this.address], logLevel: logLevel.NOTHING };
  }

  async producer(name, more = {}) {
    const shared = Producer.ACCESS_MODES.SHARED;
    const producer = new Producer({ ...this.common(), topic: name, producerAccessMode: shared, ...more });
    await producer.create();
    return producer;
  }

  consumer(name, subType, more = {}) {
    return new Consumer({
      ...this.common(), topic: name, subscription: 'sub', subType, consumerName: 'guest', ...more,
    });
  }

  /** A consumer that keeps what comes in `inbox`. */
  async subscribe(name, subType, more = {}) {
    const consumer = this.consumer(name, subType, more);
    await consumer.subscribe();
    consumer.inbox = [];
    await consumer.run({ autoAck: false, onMessage: async (message) => void consumer.inbox.push(message) });
    return consumer;
  }
}

/** What the client cannot ask for is asked over HTTP, of the subscription `sub`. */
async function ask(place, method, name, what, body) {
  const url = `${place.http}/admin/v2/${name.replace('://', '/')}/subscription/sub/${what}`;
  const headers = { 'Content-Type': 'application/json' };
  const answer = await fetch(url, { method, headers, body: JSON.stringify(body) });
  equal([answer.status, await answer.text()], [204, ''], `answer to ${method} ${url}`);
}

/** A broker of our own on free ports, in a directory of its own, which may be killed and started again. */
class OwnBroker extends Place {
  static async start(binary) {
    const place = new OwnBroker('pulsar://');
    place.binary = binary;
    place.directory = fs.mkdtempSync(path.join(os.tmpdir(), 'hulse-guest-'));
    place.ports = [0, 0];
    await place.start();
    return place;
  }

  async start() {
    const deadline = Date.now() + RECEIVE_MS;
    let line = await this.firstLine();
    // Another program may have its port for a moment: then the broker ends without a word.
    while (line === '' && Date.now() < deadline) {
      await sleep(100);
      line = await this.firstLine();
    }
    const ports = [...line.matchAll(/(?:pulsar|http):\/\/[^:]+:(\d+)/g)].map((match) => Number(match[1]));
    if (ports.length < 2) {
      throw new Error(`the broker did not start: ${line}`);
    }
    this.ports = ports;
    this.address = `127.0.0.1:${ports[0]}`;
  }

  /** Starts it; what it says first, or nothing if it ended. */
  firstLine() {
    const settings = [
      `brokerServicePort=${this.ports[0]}`, `webServicePort=${this.ports[1]}`,
      'bindAddress=127.0.0.1', 'advertisedAddress=127.0.0.1',
    ].flatMap((setting) => ['--set', setting]);
    this.process = spawn(this.binary, ['standalone', '--data-dir', this.directory, ...settings], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    return new Promise((resolve) => {
      this.process.stdout.once('data', (data) => resolve(String(data)));
      this.process.once('exit', () => resolve(''));
    });
  }

  pause() {
    this.process.kill('SIGSTOP');
  }

  async kill() {
    const gone = new Promise((resolve) => this.process.once('exit', resolve));
    this.process.kill('SIGKILL');
    await gone;
  }
}

module.exports = { Place, OwnBroker, ask, topic };
