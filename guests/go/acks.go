package main

import (
	"fmt"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
)

// answered makes acknowledgements wait for the broker's answer.
func answered(options *pulsar.ConsumerOptions) { options.AckWithResponse = true }

func nackAfter(delay time.Duration) func(*pulsar.ConsumerOptions) {
	return func(options *pulsar.ConsumerOptions) { options.NackRedeliveryDelay = delay }
}

func cumulative(place *place) {
	client := place.client()
	name := topic("cumulative")
	consumer := subscribe(client, name, pulsar.Exclusive, answered)
	publish(client, name, 0, 30)
	try(consumer.AckCumulative(receiveAll(consumer, 30, false)[19]))
	consumer.Close()
	consumer = subscribe(client, name, pulsar.Exclusive, answered)
	equal(texts(receiveAll(consumer, 10, true)), numbered(20, 30), "what was left")
	expectSilence(consumer, "nothing more")
}

func batchesAndPartialAcks(place *place) {
	client := place.client()
	name := topic("batch")
	byIndex := func(options *pulsar.ConsumerOptions) { options.EnableBatchIndexAcknowledgment = true }
	consumer := subscribe(client, name, pulsar.Shared, answered, byIndex)
	publishBatch(client, name, 50)
	messages := receiveAll(consumer, 50, false)
	equal(texts(messages), numbered(0, 50), "order in batches")
	var left []string
	for i, message := range messages {
		if i%2 == 0 {
			try(consumer.Ack(message))
		} else {
			left = append(left, fmt.Sprintf("m%d", i))
		}
	}
	consumer.Close()
	consumer = subscribe(client, name, pulsar.Shared, answered, byIndex)
	equal(texts(receiveAll(consumer, 25, true)), left, "what was left of the batch")
	expectSilence(consumer, "nothing more")
	consumer.Close()
	expectSilence(subscribe(client, name, pulsar.Shared, byIndex), "nothing of the finished batch")
}

// The library returns permits for the acknowledged part of a batch. If the broker has not charged them, the queue
// overflows, and the connection no longer reads the answers to acks.
func partialBatchesInSmallQueue(place *place) {
	const batches, size = 100, 5
	client := place.client()
	name := topic("small-queue")
	byIndex := func(options *pulsar.ConsumerOptions) { options.EnableBatchIndexAcknowledgment = true }
	consumer := subscribe(client, name, pulsar.Shared, answered, byIndex)
	publishBatches(client, name, batches*size, size)
	var left []string
	var done []pulsar.MessageID
	for i, message := range receiveAll(consumer, batches*size, false) {
		if i%size == 0 {
			left = append(left, string(message.Payload()))
		} else {
			done = append(done, message.ID())
		}
	}
	try(consumer.AckIDList(done))
	consumer.Close()
	consumer = subscribe(client, name, pulsar.Shared, answered, byIndex,
		func(options *pulsar.ConsumerOptions) { options.ReceiverQueueSize = 5 })
	equal(texts(receiveAll(consumer, batches, true)), left, "what was left of the batches")
	expectSilence(consumer, "nothing more")
}

// Messages by the handful: this client has no call for that, but a channel, and acknowledges by the list.
func batchReceive(place *place) {
	client := place.client()
	name := topic("handful")
	byIndex := func(options *pulsar.ConsumerOptions) { options.EnableBatchIndexAcknowledgment = true }
	consumer := subscribe(client, name, pulsar.Shared, answered, byIndex)
	count := small(60, 2000)
	publishBatches(client, name, count, 17)
	var got []string
	for len(got) < count {
		handful := []pulsar.Message{receive(consumer)}
		for waiting := true; waiting && len(handful) < 30; {
			select {
			case message := <-consumer.Chan():
				handful = append(handful, message)
			default:
				waiting = false
			}
		}
		var ids []pulsar.MessageID
		for _, message := range handful {
			ids = append(ids, message.ID())
		}
		try(consumer.AckIDList(ids))
		got = append(got, texts(handful)...)
	}
	equal(got, numbered(0, count), "messages taken by the handful")
	consumer.Close()
	expectSilence(subscribe(client, name, pulsar.Shared), "nothing that was acknowledged")
}

func negativeAck(place *place) {
	client := place.client()
	name := topic("nack")
	consumer := subscribe(client, name, pulsar.Shared, nackAfter(200*time.Millisecond))
	publish(client, name, 0, 10)
	for i, message := range receiveAll(consumer, 10, false) {
		if i >= 3 && i < 6 {
			consumer.Nack(message)
		} else {
			try(consumer.Ack(message))
		}
	}
	again := receiveAll(consumer, 3, true)
	equal(sorted(texts(again)), numbered(3, 6), "messages that came again")
	for _, message := range again {
		equal(message.RedeliveryCount(), 1, "redelivery count")
	}
	expectSilence(consumer, "nothing more")
}

func deadLetters(place *place) {
	client := place.client()
	name := topic("dead")
	consumer := subscribe(client, name, pulsar.Shared, nackAfter(200*time.Millisecond),
		func(options *pulsar.ConsumerOptions) {
			options.DLQ = &pulsar.DLQPolicy{
				MaxDeliveries: 2, DeadLetterTopic: name + "-DLQ", InitialSubscriptionName: "kept",
			}
		})
	publish(client, name, 0, 1)
	for i := range 2 {
		message := receive(consumer)
		equal(message.RedeliveryCount(), uint32(i), "redelivery count")
		consumer.Nack(message)
	}
	expectSilence(consumer, "no more of the message")
	// The subscription was made with the topic, before anything was in it.
	dead := subscribe(client, name+"-DLQ", pulsar.Shared,
		func(options *pulsar.ConsumerOptions) { options.SubscriptionName = "kept" })
	equal(texts(receiveAll(dead, 1, true)), numbered(0, 1), "the dead letter")
}

// receiveDeadLetters subscribes to them, which nobody has done before.
func receiveDeadLetters(client pulsar.Client, name string, count int) []pulsar.Message {
	dead := subscribe(client, name+"-sub-DLQ", pulsar.Shared, func(options *pulsar.ConsumerOptions) {
		options.SubscriptionName = "later"
		options.SubscriptionInitialPosition = pulsar.SubscriptionPositionEarliest
	})
	messages := receiveAll(dead, count, true)
	expectSilence(dead, "no dead letter twice")
	return messages
}

func givingUpAfter(deliveries int) func(*pulsar.ConsumerOptions) {
	return func(options *pulsar.ConsumerOptions) {
		options.SubscriptionProperties = map[string]string{"hulse.dead-letter.max-deliveries": fmt.Sprint(deliveries)}
	}
}

// deadLettersOfSubscription: the broker moves them, one message out of a batch.
func deadLettersOfSubscription(place *place) {
	client := place.client()
	name := topic("given-up")
	byIndex := func(options *pulsar.ConsumerOptions) { options.EnableBatchIndexAcknowledgment = true }
	consumer := subscribe(client, name, pulsar.Shared, answered, byIndex, nackAfter(200*time.Millisecond), givingUpAfter(2))
	publishBatch(client, name, 5)
	for i, message := range receiveAll(consumer, 5, false) {
		if i == 3 {
			consumer.Nack(message)
		} else {
			try(consumer.Ack(message))
		}
	}
	again := receive(consumer)
	equal(fmt.Sprintf("%s %d", again.Payload(), again.RedeliveryCount()), "m3 1", "the second delivery")
	consumer.Nack(again)
	expectSilence(consumer, "no third delivery")
	dead := receiveDeadLetters(client, name, 1)
	equal(texts(dead), numbered(3, 4), "the dead letter")
	equal(dead[0].Properties()["REAL_TOPIC"], name, "its origin")
}

// deadLettersOfBoth: the client has a policy of its own. Whoever allows less moves the message, and nobody else does.
func deadLettersOfBoth(place *place) {
	for _, deliveries := range []int{1, 2, 5} {
		client := place.client()
		name := topic("both")
		consumer := subscribe(client, name, pulsar.Shared, nackAfter(200*time.Millisecond), givingUpAfter(deliveries),
			func(options *pulsar.ConsumerOptions) {
				options.DLQ = &pulsar.DLQPolicy{MaxDeliveries: 2, DeadLetterTopic: name + "-sub-DLQ"}
			})
		publish(client, name, 0, 1)
		for range min(deliveries, 2) {
			consumer.Nack(receive(consumer))
		}
		expectSilence(consumer, "no more of the message")
		equal(texts(receiveDeadLetters(client, name, 1)), numbered(0, 1), "the dead letter")
	}
}

func retryTopic(place *place) {
	client := place.client()
	name := topic("retry")
	consumer := subscribe(client, name, pulsar.Shared, func(options *pulsar.ConsumerOptions) {
		options.RetryEnable = true
		options.DLQ = &pulsar.DLQPolicy{
			MaxDeliveries: 2, RetryLetterTopic: name + "-RETRY", DeadLetterTopic: name + "-DLQ",
			InitialSubscriptionName: "kept",
		}
	})
	publish(client, name, 0, 1)
	for i := range 3 {
		message := receive(consumer)
		times := message.Properties()["RECONSUMETIMES"]
		if i == 0 {
			equal(times, "", "RECONSUMETIMES of the first delivery")
		} else {
			equal(times, fmt.Sprint(i), "RECONSUMETIMES")
			equal(message.Topic(), name+"-RETRY", "where it came from")
		}
		consumer.ReconsumeLater(message, time.Millisecond)
	}
	expectSilence(consumer, "no more of the message")
	dead := subscribe(client, name+"-DLQ", pulsar.Shared,
		func(options *pulsar.ConsumerOptions) { options.SubscriptionName = "kept" })
	equal(texts(receiveAll(dead, 1, true)), numbered(0, 1), "the dead letter")
}
