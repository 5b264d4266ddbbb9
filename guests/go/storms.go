package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
)

// What a subscription goes through: delays, a seek amid acknowledgements, a producer that dies.

// A shared subscription gets each message when it is due, any other one at once.
func delayed(place *place) {
	client := place.client()
	name := topic("delayed")
	shared := subscribe(client, name, pulsar.Shared)
	atOnce := subscribe(client, name, pulsar.Exclusive,
		func(options *pulsar.ConsumerOptions) { options.SubscriptionName = "at-once" })
	one := producer(client, name)
	sent := time.Now()
	must(one.Send(context.Background(), &pulsar.ProducerMessage{Payload: []byte("3s"), DeliverAt: sent.Add(3 * time.Second)}))
	must(one.Send(context.Background(), &pulsar.ProducerMessage{Payload: []byte("2s"), DeliverAfter: 2 * time.Second}))
	send(one, "0s")
	equal(texts(receiveAll(atOnce, 3, true)), []string{"3s", "2s", "0s"}, "not Shared")
	var came []string
	for range 3 {
		message := receive(shared)
		text := string(message.Payload())
		// Brokers may be early by a tick, which is a second.
		if waited := time.Since(sent); waited < must(time.ParseDuration(text))-time.Second {
			panic(fmt.Sprintf("%s were to pass, not %v", text, waited))
		}
		try(shared.Ack(message))
		came = append(came, text)
	}
	equal(sorted(came), []string{"0s", "2s", "3s"}, "Shared")
	expectSilence(shared, "nothing more")
}

// Whoever goes back while he acknowledges gets everything again that he has not acknowledged since.
func seekRacesAcks(place *place) {
	client := place.client()
	name := topic("race")
	consumer := subscribe(client, name, pulsar.Shared)
	publish(client, name, 0, 50)
	for range small(3, 10) {
		messages := receiveAll(consumer, 25, false)
		done := make(chan bool)
		go func() {
			defer close(done)
			for _, message := range messages {
				consumer.Ack(message) // it may just be being closed for the seek
			}
		}()
		try(consumer.Seek(firstOfAll))
		<-done
		// Some of the old ones may have arrived after the seek: they count.
		try(consumer.Seek(firstOfAll))
	}
	seen := map[string]bool{}
	for len(seen) < 50 {
		message := receive(consumer)
		seen[string(message.Payload())] = true
		try(consumer.Ack(message))
	}
	for _, text := range numbered(0, 50) {
		equal(seen[text], true, "whether "+text+" came after the last seek")
	}
}

// A producer's process is killed while it sends, and the next one begins again: each message is stored once, in order.
func producerCrash(place *place) {
	client := place.client()
	namespace := "public/ns-" + unique()
	place.put("namespaces/"+namespace, `{"deduplicationEnabled":true}`)
	name := "persistent://" + namespace + "/crashes"
	consumer := subscribe(client, name, pulsar.Exclusive)
	next, total := 0, small(600, 10_000)
	for _, until := range []int{total / 10, total / 5, total / 2, total} {
		sender := exec.Command(must(os.Executable()), sendsUntilKilled, place.url, name, strconv.Itoa(total))
		try(sender.Start())
		defer sender.Process.Kill()
		for ; next < until; next++ {
			equal(string(receive(consumer).Payload()), strconv.Itoa(next), "the next message")
		}
		if until < total {
			try(sender.Process.Kill())
		}
		sender.Wait()
	}
	expectSilence(consumer, "nothing more")
}

const sendsUntilKilled = "--sends-until-killed"

// sendUntilKilled is a producer in a process of its own. This client does not tell its user how far the broker is, so he
// sends everything again; and of a batch it says only which number comes first, so he sends none.
func sendUntilKilled(url, topic, count string) {
	place := &place{url: url}
	one := producer(place.client(), topic, unbatched, func(options *pulsar.ProducerOptions) { options.Name = "crashes" })
	for number := range must(strconv.ParseInt(count, 10, 64)) {
		message := pulsar.ProducerMessage{Payload: []byte(strconv.FormatInt(number, 10)), SequenceID: &number}
		one.SendAsync(context.Background(), &message, func(pulsar.MessageID, *pulsar.ProducerMessage, error) {})
	}
	try(one.FlushWithCtx(context.Background()))
	place.closeClients()
}
