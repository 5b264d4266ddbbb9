'use strict';

const { Producer, Consumer } = require('pulsar-flex');
const { RECEIVE_MS, SMALL, sleep, numbered, equal, refused, receiveAll, texts } = require('./asking');
const { topic } = require('./place');

const { EXCLUSIVE } = Consumer.SUB_TYPES;

async function accessModes(place) {
  const name = topic('access');
  const producerAccessMode = Producer.ACCESS_MODES.EXCLUSIVE;
  const first = await place.producer(name, { producerAccessMode });
  await refused(place.producer(name, { producerAccessMode }), 'a second exclusive producer was let in');
  await refused(place.producer(name), 'a shared producer was let in beside an exclusive one');
  const consumer = await place.subscribe(name, EXCLUSIVE);
  await first.sendMessage({ payload: 'one', properties: {} });
  await first.close();
  const second = await place.producer(name);
  await second.sendMessage({ payload: 'two', properties: {} });
  equal(texts(await receiveAll(consumer, 2)), ['one', 'two'], 'what was published');
}

/**
 * A broker killed under a producer that keeps sending: everything is confirmed and there. The client sends what was under
 * way at the kill behind what it was given afterwards, so the order is that of the others.
 */
async function killWithResend(place) {
  const name = topic('kill');
  const consumer = await place.subscribe(name, EXCLUSIVE);
  const producer = await place.producer(name);
  const confirmed = new Set();
  const send = async (payload) => {
    await producer.sendMessage({ payload, properties: {} });
    confirmed.add(payload);
  };
  const [few, all] = SMALL ? [20, 60] : [100, 300];
  for (const payload of numbered(0, few)) {
    await send(payload);
  }
  const underWay = numbered(few, 1.5 * few).map(send);
  // On a busy machine, the broker could otherwise confirm them all before it is killed.
  place.pause();
  underWay.push(...numbered(1.5 * few, 2 * few).map(send));
  await place.kill();
  await sleep(200); // the client hears of it
  const lost = numbered(0, 2 * few).filter((payload) => !confirmed.has(payload));
  equal(lost.length > 0, true, 'whether anything was under way at the kill');
  const later = numbered(2 * few, all).map(send);
  await place.start();
  await Promise.all([...underWay, ...later]);
  const seen = new Set();
  const deadline = Date.now() + 2 * RECEIVE_MS;
  while (seen.size < all && Date.now() < deadline) {
    texts(await receiveAll(consumer, consumer.inbox.length)).forEach((text) => seen.add(text));
    await sleep(10);
  }
  equal(seen.size, all, 'messages that came');
  const once = (payload) => !lost.includes(payload);
  equal([...seen].filter(once), numbered(0, all).filter(once), 'order of first deliveries');
}

module.exports = { accessModes, killWithResend };
