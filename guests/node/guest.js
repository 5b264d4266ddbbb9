#!/usr/bin/env node
/**
 * The Node client pulsar-flex, unmodified, as a guest of a running broker.
 *
 *     guest.js PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]   against a broker that somebody else runs
 *     guest.js --own HULSE_BINARY KEYS_DIR [scenario ...]    starts its own, where the scenario needs to kill it
 *
 * Prints a line per scenario, `ok NAME`, `gap NAME: what the client lacks` or `FAILED NAME: why`, and ends with 1 if
 * any failed. With GUEST_SMALL in the environment, what is large is small: for recordings.
 */
'use strict';

const fs = require('fs');
const { Place, OwnBroker } = require('./place');
const { cumulative, batches, batchReceive, negativeAck, deadLettersOfSubscription, nackStorm } = require('./acks');
const { keySharedChurn } = require('./keyed');
const { resetCursor, resetRacesAcks } = require('./positions');
const { accessModes, killWithResend } = require('./producers');
const { exclusive, shared, failover, delayedByOthers, nonPersistent } = require('./subscriptions');
const { together } = require('./together');

const SCENARIOS = {
  together, exclusive, shared, key_shared_churn: keySharedChurn, failover, access_modes: accessModes,
  reset_cursor: resetCursor, reset_races_acks: resetRacesAcks, cumulative, batches, batch_receive: batchReceive,
  negative_ack: negativeAck, delayed_by_others: delayedByOthers,
  dead_letters_of_subscription: deadLettersOfSubscription, nack_storm: nackStorm, non_persistent: nonPersistent,
};
const OWN_SCENARIOS = { kill_with_resend: killWithResend };

const NO = (what) => `the Node client pulsar-flex has no ${what}`;
const NO_SEEK = NO('seek: its subscriptions are moved over HTTP, which `reset_cursor` and `reset_races_acks` do');
const GAPS = {
  readers: NO('readers'),
  seek: NO_SEEK,
  seek_chunks: NO('chunks of messages'),
  seek_races_acks: NO_SEEK,
  producer_crash: NO('names of producers: to the broker each is a new one'),
  partitions_by_key: NO('partitioned topics: it knows single topics only'),
  pattern: NO('patterns of topics'),
  batches_and_partial_acks: NO('acknowledgement within a batch: it acknowledges the whole'),
  dead_letters: NO('dead-letter topics'),
  delayed: NO('delays of messages: it takes what others delay, as `delayed_by_others` does'),
  retry_topic: NO('retry topics'),
  zero_queue: NO('receiver queue of zero: it would ask for no message'),
  last_message_id: NO('last message id'),
  chunks: NO('chunks of messages'),
  encryption: NO('encryption'),
  schemas: NO('schemas'),
  thousand_producers: NO('shared connections: each producer and consumer opens its own'),
  table_view: NO('table views'),
  compaction: NO('skipping of messages that compaction removed from a batch'),
};

async function main([url, http, keys, ...wanted]) {
  if (keys === undefined) {
    process.stderr.write('usage: guest.js PULSAR_URL HTTP_URL KEYS_DIR [scenario ...]'
      + ' | guest.js --own HULSE_BINARY KEYS_DIR [scenario ...]\n');
    process.exit(2);
  }
  const own = url === '--own';
  const isWanted = ([name]) => wanted.length === 0 || wanted.includes(name);
  let failures = 0;
  for (const [name, play] of Object.entries(own ? OWN_SCENARIOS : SCENARIOS).filter(isWanted)) {
    const place = own ? await OwnBroker.start(http) : new Place(url, http);
    try {
      await play(place);
      console.log(`ok ${name}`);
    } catch (problem) { // every scenario is reported, whatever went wrong in it
      failures += 1;
      console.log(`FAILED ${name}: ${String(problem).replaceAll('\n', ' ')}`);
      console.error(problem);
    } finally {
      if (own) {
        await place.kill();
        fs.rmSync(place.directory, { recursive: true });
      }
    }
  }
  for (const [name, why] of own ? [] : Object.entries(GAPS).filter(isWanted)) {
    console.log(`gap ${name}: ${why}`);
  }
  process.exit(failures > 0 ? 1 : 0);
}

// A refused consumer of this client leaves a rejection that nobody waits for.
process.on('unhandledRejection', () => {});
main(process.argv.slice(2));
