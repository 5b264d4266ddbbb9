// The Go client under the benchmark's load: `load SERVICE_URL`. It takes the produce and consume
// commands of tests/client-driver.
package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"
)

const commandTimeout = 10 * time.Minute

func main() {
	client, err := pulsar.NewClient(pulsar.ClientOptions{URL: os.Args[1], Logger: log.DefaultNopLogger()})
	if err != nil {
		fmt.Println("FAILED", err)
		return
	}
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if count, err := run(client, lines.Text()); err != nil {
			fmt.Println("FAILED", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", count)
		}
	}
}

func run(client pulsar.Client, line string) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	var topic, batching string
	var millis, size, count int
	if _, err := fmt.Sscanf(line, "produce %s %d %d %s", &topic, &millis, &size, &batching); err == nil {
		return produce(ctx, client, topic, time.Duration(millis)*time.Millisecond, size, batching == "batched")
	}
	if _, err := fmt.Sscanf(line, "consume %s %d", &topic, &count); err == nil {
		return count, consume(ctx, client, topic, count)
	}
	return 0, fmt.Errorf("unknown command %q", line)
}

func produce(ctx context.Context, client pulsar.Client, topic string, duration time.Duration, size int, batched bool) (int, error) {
	producer, err := client.CreateProducer(pulsar.ProducerOptions{
		Topic:                   topic,
		DisableBatching:         !batched,
		BatchingMaxPublishDelay: time.Millisecond,
		MaxPendingMessages:      10_000,
	})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	payload, count, failure := bytes.Repeat([]byte("x"), size), 0, make(chan error, 1)
	onReceipt := func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) {
		if err != nil {
			select {
			case failure <- err:
			default:
			}
		}
	}
	for end := time.Now().Add(duration); time.Now().Before(end); count += 100 {
		for range 100 {
			producer.SendAsync(ctx, &pulsar.ProducerMessage{Payload: payload}, onReceipt)
		}
	}
	err = producer.FlushWithCtx(ctx)
	select {
	case err = <-failure:
	default:
	}
	return count, err
}

func consume(ctx context.Context, client pulsar.Client, topic string, count int) error {
	consumer, err := client.Subscribe(pulsar.ConsumerOptions{Topic: topic, SubscriptionName: "load", Type: pulsar.Shared})
	if err != nil {
		return err
	}
	defer consumer.Close()
	for range count {
		message, err := consumer.Receive(ctx)
		if err != nil {
			return err
		}
		if err := consumer.Ack(message); err != nil {
			return err
		}
	}
	return nil
}
