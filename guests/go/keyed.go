package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"sync"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
)

// pauseMax: alone on its machine a broker makes none of a second; otherwise others may have the processors.
func pauseMax() time.Duration {
	if _, alone := os.LookupEnv("GUEST_ALONE"); alone {
		return time.Second
	}
	return 5 * time.Second
}

// keyed is one Key_Shared subscription, each of whose consumers is received from by a goroutine.
type keyed struct {
	client pulsar.Client
	topic  string
	leave  map[string]func()

	lock         sync.Mutex
	got          map[string][]int // numbers of each key, in the order in which they came to anybody
	last         map[string]time.Time
	longestPause time.Duration
	pausedKey    string
}

func (k *keyed) join(name string) {
	// Acknowledgements are not answered: this client would wait for each answer before it sends the next one.
	consumer := subscribe(k.client, k.topic, pulsar.KeyShared, func(options *pulsar.ConsumerOptions) {
		options.Name, options.ReceiverQueueSize = name, 20
		// Close can overtake the acknowledgements that the grouping timer is sending, and their messages come again.
		options.AckGroupingOptions = &pulsar.AckGroupingOptions{MaxSize: 1}
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan bool)
	go func() {
		defer close(done)
		for {
			message, err := consumer.Receive(ctx)
			if err != nil {
				consumer.Close()
				return
			}
			k.took(message)
			try(consumer.Ack(message))
		}
	}()
	k.leave[name] = func() {
		cancel()
		<-done
		delete(k.leave, name)
	}
}

func (k *keyed) took(message pulsar.Message) {
	var number int
	must(fmt.Sscan(string(message.Payload()), &number))
	k.lock.Lock()
	defer k.lock.Unlock()
	k.got[message.Key()] = append(k.got[message.Key()], number)
	// A key pauses while it has a message and none of its messages comes.
	now, since := time.Now(), message.PublishTime()
	if last := k.last[message.Key()]; last.After(since) {
		since = last
	}
	if pause := now.Sub(since); pause > k.longestPause {
		k.longestPause, k.pausedKey = pause, message.Key()
	}
	k.last[message.Key()] = now
}

func (k *keyed) count() (all int) {
	k.lock.Lock()
	defer k.lock.Unlock()
	for _, numbers := range k.got {
		all += len(numbers)
	}
	return all
}

// Twenty consumers of which one after the other leaves and another comes, under load: each key stays in order,
// and none stands still.
func keySharedChurn(place *place) {
	client := place.client()
	group := &keyed{
		client: client, topic: topic("churn"), leave: map[string]func(){},
		got: map[string][]int{}, last: map[string]time.Time{},
	}
	var present []string
	for i := range 20 {
		present = append(present, fmt.Sprint("c", i))
		group.join(present[i])
	}
	const keys = 100
	one := producer(client, group.topic, unbatched)
	changed, sent, round := make(chan bool), make(chan int), make(chan bool)
	go func() {
		for each := 0; ; each++ {
			select {
			case <-changed:
				sent <- each
				return
			case <-time.After(50 * time.Millisecond): // 2 000 a second, which leaves room for others
			}
			for key := range keys {
				one.SendAsync(context.Background(), &pulsar.ProducerMessage{
					Key: fmt.Sprint("key", key), Payload: []byte(fmt.Sprint(each)),
				}, func(pulsar.MessageID, *pulsar.ProducerMessage, error) {})
			}
			select {
			case round <- true:
			default:
			}
		}
	}()
	dice := rand.New(rand.NewSource(7))
	for i := range small(4, 40) {
		<-round // so that every change meets messages on their way
		at := dice.Intn(len(present))
		group.leave[present[at]]()
		present[at] = fmt.Sprint("c", 20+i)
		group.join(present[at])
	}
	close(changed)
	each := <-sent
	try(one.FlushWithCtx(context.Background()))
	eventually("all messages came", func() bool { return group.count() >= each*keys })
	for _, name := range present {
		group.leave[name]()
	}
	equal(group.count(), each*keys, "messages")
	for key, numbers := range group.got {
		for i, number := range numbers {
			equal(number, i, "the next message of "+key)
		}
	}
	if group.longestPause > pauseMax() {
		panic(fmt.Sprintf("nothing of %s came for %v", group.pausedKey, group.longestPause))
	}
}
