/** The echo program of `hulse lens check-client` for the Node client pulsar-flex. */
'use strict';

const readline = require('readline');
const { Producer, Consumer, logLevel } = require('pulsar-flex');

/** @param {string} url */
async function echo(url) {
  const common = { discoveryServers: [url.replace('pulsar://', '')], logLevel: logLevel.WARN };
  const producer = new Producer({
    ...common, topic: 'persistent://public/default/out', producerAccessMode: Producer.ACCESS_MODES.SHARED,
  });
  const consumer = new Consumer({
    ...common, topic: 'persistent://public/default/in', subscription: 'echo', consumerName: 'echo',
    subType: Consumer.SUB_TYPES.SHARED, receiveQueueSize: 10, reconnectInterval: 200,
  });
  await producer.create();
  await consumer.subscribe();
  /** @param {{message: Buffer, ack: () => Promise<void>}} received */
  const handle = async ({ message, ack }) => {
    if (String(message) === 'stop') {
      await consumer.unsubscribe();
      await producer.close();
      // The client leaves timers running, so each session gets a new process.
      process.exit(0);
    }
    while (!(await producer.sendMessage({ payload: message }).catch(console.error)));
    await ack();
  };
  // After a reconnect the client calls onMessage even if the last call has not returned.
  let handled = Promise.resolve();
  await consumer.run({ autoAck: false, onMessage: (received) => (handled = handled.then(() => handle(received))) });
}

readline.createInterface({ input: process.stdin }).once('line', echo);
