// Starts the image that its argument names with Testcontainers' Pulsar module, and passes a message through it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/apache/pulsar-client-go/pulsar"
	module "github.com/testcontainers/testcontainers-go/modules/pulsar"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	container := must(module.Run(ctx, os.Args[1], module.WithTransactions()))
	client := must(pulsar.NewClient(pulsar.ClientOptions{URL: must(container.BrokerURL(ctx))}))
	consumer := must(client.Subscribe(pulsar.ConsumerOptions{Topic: "t", SubscriptionName: "s"}))
	producer := must(client.CreateProducer(pulsar.ProducerOptions{Topic: "t"}))
	must(producer.Send(ctx, &pulsar.ProducerMessage{Payload: []byte("hello")}))
	fmt.Printf("received %s\n", must(consumer.Receive(ctx)).Payload())
	client.Close()
	must(0, container.Terminate(ctx))
}
