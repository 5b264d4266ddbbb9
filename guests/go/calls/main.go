// Makes the calls of docs/internals/histories.md with the Go client. Prints the address that it listens on.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"
)

var compressions = map[string]pulsar.CompressionType{
	"none": pulsar.NoCompression, "lz4": pulsar.LZ4, "zlib": pulsar.ZLib, "zstd": pulsar.ZSTD, "snappy": pulsar.SNAPPY,
}

var kinds = map[string]pulsar.SubscriptionType{
	"exclusive": pulsar.Exclusive, "failover": pulsar.Failover, "shared": pulsar.Shared, "key_shared": pulsar.KeyShared,
}

// request has the fields of all calls.
type request struct {
	Call, URL, Topic, Schema, Subscription, Kind, Name string

	Handle          int
	Messages        []struct{ Number, Key, Payload string }
	HasTransactions bool `json:"has_transactions"`
	IsCumulative    bool `json:"is_cumulative"`
	WaitMs          int  `json:"wait_ms"`
	TimeoutMs       int  `json:"timeout_ms"`
	DeadLetters     *struct {
		Topic         string
		MaxDeliveries uint32 `json:"max_deliveries"`
		HasChunking   bool   `json:"has_chunking"`
	} `json:"dead_letters"`
	Options struct {
		Name, Compression string
		BatchSize         uint `json:"batch_size"`
		HasChunking       bool `json:"has_chunking"`
		ReceiverQueue     int  `json:"receiver_queue"`
		NackDelayMs       int  `json:"nack_delay_ms"`
		AckGroupMs        int  `json:"ack_group_ms"`
		HasAckReceipts    bool `json:"has_ack_receipts"`
		HasIndexAcks      bool `json:"has_index_acks"`
	}
}

// calls has one client with one producer or consumer.
type calls struct {
	client      pulsar.Client
	producer    pulsar.Producer
	consumer    pulsar.Consumer
	transaction pulsar.Transaction
	received    []pulsar.Message
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	fmt.Println(listener.Addr())
	for {
		connection, err := listener.Accept()
		if err != nil {
			panic(err)
		}
		go new(calls).serve(connection)
	}
}

func (c *calls) serve(connection net.Conn) {
	defer connection.Close()
	input, output := json.NewDecoder(connection), json.NewEncoder(connection)
	for {
		var next request
		if input.Decode(&next) != nil {
			break
		}
		result, err := c.call(next)
		reply := map[string]any{"Ok": result}
		if err != nil {
			reply = map[string]any{"Err": err.Error()}
		}
		if output.Encode(reply) != nil {
			break
		}
	}
	if c.client != nil {
		c.client.Close()
	}
}

func (c *calls) call(r request) (result any, err error) {
	switch r.Call {
	case "connect":
		c.client, err = pulsar.NewClient(pulsar.ClientOptions{
			URL: r.URL, EnableTransaction: r.HasTransactions, Logger: log.NewLoggerWithSlog(slog.New(slog.DiscardHandler)),
		})
	case "create_producer":
		c.producer, err = c.createProducer(r)
	case "send":
		result = c.send(r)
	case "close_producer":
		c.producer.Close()
	case "subscribe":
		c.consumer, err = c.subscribe(r)
	case "receive":
		result = c.receive(millis(r.WaitMs))
	case "ack":
		switch message := c.received[r.Handle]; {
		case c.transaction != nil:
			err = c.consumer.AckWithTxn(message, c.transaction)
		case r.IsCumulative:
			err = c.consumer.AckCumulative(message)
		default:
			err = c.consumer.Ack(message)
		}
	case "nack":
		c.consumer.Nack(c.received[r.Handle])
	case "close_consumer":
		c.consumer.Close()
	case "begin":
		if c.transaction, err = c.client.NewTransaction(millis(r.TimeoutMs)); err == nil {
			id := c.transaction.GetTxnID()
			result = []uint64{id.MostSigBits, id.LeastSigBits}
		}
	case "commit":
		err = c.transaction.Commit(context.Background())
	case "abort":
		err = c.transaction.Abort(context.Background())
	default:
		err = fmt.Errorf("unknown call %s", r.Call)
	}
	return result, err
}

func (c *calls) createProducer(r request) (pulsar.Producer, error) {
	options := pulsar.ProducerOptions{
		Topic: r.Topic, Name: r.Options.Name, SendTimeout: -1, CompressionType: compressions[r.Options.Compression],
		DisableBatching: r.Options.BatchSize == 0, BatchingMaxMessages: r.Options.BatchSize,
		EnableChunking: r.Options.HasChunking,
	}
	if r.Schema != "" {
		options.Schema = pulsar.NewJSONSchema(r.Schema, nil)
	}
	return c.client.CreateProducer(options)
}

func (c *calls) send(r request) []any {
	failures := make([]any, len(r.Messages))
	var pending sync.WaitGroup
	pending.Add(len(r.Messages))
	for index, fields := range r.Messages {
		message := &pulsar.ProducerMessage{
			Payload: []byte(fields.Payload), Key: fields.Key, Properties: map[string]string{"number": fields.Number},
			Transaction: c.transaction,
		}
		c.producer.SendAsync(context.Background(), message, func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) {
			if err != nil {
				failures[index] = err.Error()
			}
			pending.Done()
		})
	}
	pending.Wait()
	return failures
}

func (c *calls) subscribe(r request) (pulsar.Consumer, error) {
	options := pulsar.ConsumerOptions{
		Topic: r.Topic, SubscriptionName: r.Subscription, Type: kinds[r.Kind], Name: r.Name,
		ReceiverQueueSize: r.Options.ReceiverQueue, NackRedeliveryDelay: millis(r.Options.NackDelayMs),
		AckWithResponse: r.Options.HasAckReceipts, EnableBatchIndexAcknowledgment: r.Options.HasIndexAcks,
		AckGroupingOptions: &pulsar.AckGroupingOptions{MaxSize: 1000, MaxTime: millis(r.Options.AckGroupMs)},
	}
	if r.Options.AckGroupMs == 0 {
		options.AckGroupingOptions.MaxSize = 1
	}
	if policy := r.DeadLetters; policy != nil {
		options.DLQ = &pulsar.DLQPolicy{
			MaxDeliveries: policy.MaxDeliveries, DeadLetterTopic: policy.Topic,
			ProducerOptions: pulsar.ProducerOptions{EnableChunking: policy.HasChunking, DisableBatching: policy.HasChunking},
		}
	}
	return c.client.Subscribe(options)
}

func (c *calls) receive(wait time.Duration) map[string]any {
	select {
	case delivery := <-c.consumer.Chan():
		c.received = append(c.received, delivery.Message)
		return map[string]any{
			"handle":   len(c.received) - 1,
			"topic":    delivery.Topic(),
			"position": []int64{delivery.ID().LedgerID(), delivery.ID().EntryID()},
			"number":   delivery.Properties()["number"],
			"key":      delivery.Key(),
			"payload":  string(delivery.Payload()),
		}
	case <-time.After(wait):
		return nil
	}
}

func millis(count int) time.Duration {
	return time.Duration(count) * time.Millisecond
}
