package main

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
)

// lateSequenceIDs makes the library send its own sequence ids out of order to a topic that deduplicates.
// Every confirmed message must arrive.
func lateSequenceIDs(place *place) {
	const goroutines, each = 8, 100
	client := place.client()
	namespace := "public/ns-" + unique()
	place.put("namespaces/"+namespace, `{"deduplicationEnabled":true}`)
	name := "persistent://" + namespace + "/late"
	consumer := subscribe(client, name, pulsar.Exclusive)
	shared := producer(client, name)

	sent := make([]string, goroutines*each)
	results := make(chan error, len(sent))
	var senders sync.WaitGroup
	for goroutine := range goroutines {
		senders.Add(1)
		go func() {
			defer senders.Done()
			for number := goroutine * each; number < (goroutine+1)*each; number++ {
				sent[number] = strconv.Itoa(number)
				message := pulsar.ProducerMessage{Payload: []byte(sent[number])}
				// A delayed message is not batched.
				if number%10 == 5 {
					message.DeliverAfter = time.Millisecond
				}
				shared.SendAsync(context.Background(), &message,
					func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { results <- err })
			}
		}()
	}
	senders.Wait()
	for range sent {
		try(<-results)
	}

	received := texts(receiveAll(consumer, len(sent), true))
	slices.Sort(received)
	slices.Sort(sent)
	equal(received, sent, "the confirmed messages")
	expectSilence(consumer, "no message twice")
}
