// The echo program of `hulse lens check-client` for the Go client.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/apache/pulsar-client-go/pulsar"
)

func main() {
	for urls := bufio.NewScanner(os.Stdin); urls.Scan(); {
		echo(context.Background(), urls.Text())
		fmt.Println("done")
	}
}

func echo(ctx context.Context, url string) {
	client := must(pulsar.NewClient(pulsar.ClientOptions{URL: url}))
	defer client.Close()
	producer := must(client.CreateProducer(pulsar.ProducerOptions{Topic: "out"}))
	defer producer.Close()
	consumer := must(client.Subscribe(pulsar.ConsumerOptions{
		Topic: "in", SubscriptionName: "echo", Type: pulsar.Shared, ReceiverQueueSize: 10,
	}))
	defer consumer.Close()
	for {
		message := must(consumer.Receive(ctx))
		if string(message.Payload()) == "stop" {
			return
		}
		for {
			_, err := producer.Send(ctx, &pulsar.ProducerMessage{Payload: message.Payload()})
			if err == nil {
				break
			}
			log.Print(err)
		}
		if err := consumer.Ack(message); err != nil {
			log.Print(err)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
