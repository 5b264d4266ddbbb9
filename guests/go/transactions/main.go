// Runs the steps of guests/transactions/README.md with the Go client. The argument is the service URL.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"
)

const (
	timeout    = 30 * time.Second
	chunkBytes = 1000
)

var (
	client        pulsar.Client
	producers     = map[string]pulsar.Producer{}
	paddings      = map[string]string{}
	producerFlags = map[string][]string{}
	consumers     = map[string]pulsar.Consumer{}
	transactions  = map[string]pulsar.Transaction{}
	// By consumer and message.
	received = map[[2]string]pulsar.Message{}
)

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		// Some calls of the client retry without end.
		watchdog := time.AfterFunc(2*timeout, func() { panic("the step did not end") })
		result, err := run(strings.Fields(input.Text()))
		watchdog.Stop()
		if err != nil {
			result = "error " + strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Println("ok", result)
	}
}

func run(words []string) (result string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch words[0] {
	case "connect":
		if client != nil {
			client.Close()
		}
		client, err = pulsar.NewClient(pulsar.ClientOptions{
			URL: os.Args[1], EnableTransaction: true, Logger: log.NewLoggerWithSlog(slog.New(slog.DiscardHandler)),
		})
	case "producer":
		err = openProducer(words[1], words[2], words[3:])
	case "consumer":
		err = subscribe(words[1], words[2], words[3:])
	case "close":
		consumers[words[1]].Close()
	case "begin":
		limit := 5 * time.Minute
		if len(words) > 2 {
			limit = millis(words[2])
		}
		transactions[words[1]], err = client.NewTransaction(limit)
	case "commit":
		err = transactions[words[1]].Commit(ctx)
	case "abort":
		err = transactions[words[1]].Abort(ctx)
	case "send":
		err = send(ctx, words[1], transactions[words[2]], words[3:])
	case "ack":
		for _, name := range words[3:] {
			err = errors.Join(err, ack(consumers[words[1]], received[[2]string{words[1], name}], transactions[words[2]]))
		}
	case "ack-up-to":
		err = consumers[words[1]].AckCumulative(received[[2]string{words[1], words[3]}])
	case "nack":
		for _, name := range words[2:] {
			consumers[words[1]].Nack(received[[2]string{words[1], name}])
		}
	case "seek":
		err = consumers[words[1]].Seek(pulsar.NewMessageID(-1, -1, -1, 0))
	case "receive":
		select {
		case delivery := <-consumers[words[1]].Chan():
			result = strings.TrimSpace(string(delivery.Payload()))
			received[[2]string{words[1], result}] = delivery.Message
		case <-time.After(millis(words[2])):
			result = "nothing"
		}
	case "redeliveries":
		result = fmt.Sprint(received[[2]string{words[1], words[2]}].RedeliveryCount())
	case "read":
		return read(ctx, words[1])
	default:
		err = fmt.Errorf("unknown step %s", words[0])
	}
	return result, err
}

func millis(text string) time.Duration {
	duration, err := time.ParseDuration(text + "ms")
	if err != nil {
		panic(err)
	}
	return duration
}

func openProducer(name, topic string, flags []string) (err error) {
	options := pulsar.ProducerOptions{
		Topic: topic, DisableBatching: !slices.Contains(flags, "batches"), BatchingMaxPublishDelay: time.Minute,
	}
	paddings[name], producerFlags[name] = "", flags
	if slices.Contains(flags, "named") {
		options.Name = name
	}
	if slices.Contains(flags, "by-key") {
		options.BatcherBuilderType = pulsar.KeyBasedBatchBuilder
	}
	if slices.Contains(flags, "chunks") {
		options.EnableChunking, options.ChunkMaxMessageSize = true, chunkBytes
		paddings[name] = strings.Repeat(" ", 2*chunkBytes)
	}
	if slices.Contains(flags, "impatient") {
		options.SendTimeout = 3 * time.Second
	}
	producers[name], err = client.CreateProducer(options)
	return err
}

func subscribe(name, topic string, flags []string) (err error) {
	options := pulsar.ConsumerOptions{
		Topic: topic, SubscriptionName: name, SubscriptionInitialPosition: pulsar.SubscriptionPositionEarliest,
		EnableBatchIndexAcknowledgment: slices.Contains(flags, "indexes"), AckWithResponse: true,
		ReadCompacted: slices.Contains(flags, "compacted"), NackRedeliveryDelay: 100 * time.Millisecond,
	}
	if slices.Contains(flags, "shared") {
		options.Type = pulsar.Shared
	}
	if slices.Contains(flags, "key-shared") {
		options.Type = pulsar.KeyShared
	}
	if slices.Contains(flags, "latest") {
		options.SubscriptionInitialPosition = pulsar.SubscriptionPositionLatest
	}
	consumers[name], err = client.Subscribe(options)
	return err
}

func send(ctx context.Context, name string, transaction pulsar.Transaction, messages []string) error {
	receipts := make(chan error, len(messages))
	for _, text := range messages {
		message := &pulsar.ProducerMessage{Payload: []byte(text + paddings[name]), Transaction: transaction}
		if slices.Contains(producerFlags[name], "keys") {
			message.Key = text
		}
		if slices.Contains(producerFlags[name], "ids") {
			message.SequenceID = new(int64)
			if _, err := fmt.Sscanf(text, "%d", message.SequenceID); err != nil {
				return err
			}
		}
		if slices.Contains(producerFlags[name], "delayed") {
			message.DeliverAfter = time.Hour
		}
		producers[name].SendAsync(ctx, message, func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) {
			receipts <- err
		})
	}
	err := producers[name].FlushWithCtx(ctx)
	for range messages {
		err = errors.Join(err, <-receipts)
	}
	return err
}

func ack(consumer pulsar.Consumer, message pulsar.Message, transaction pulsar.Transaction) error {
	if transaction == nil {
		return consumer.Ack(message)
	}
	return consumer.AckWithTxn(message, transaction)
}

func read(ctx context.Context, topic string) (string, error) {
	reader, err := client.CreateReader(pulsar.ReaderOptions{Topic: topic, StartMessageID: pulsar.EarliestMessageID()})
	if err != nil {
		return "", err
	}
	defer reader.Close()
	var messages []string
	for reader.HasNext() {
		message, err := reader.Next(ctx)
		if err != nil {
			return "", fmt.Errorf("after %v: %w", messages, err)
		}
		messages = append(messages, strings.TrimSpace(string(message.Payload())))
	}
	if len(messages) == 0 {
		return "nothing", nil
	}
	return strings.Join(messages, " "), nil
}
