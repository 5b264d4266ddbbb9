package main

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/apache/pulsar-client-go/pulsar"
)

func (p *place) compact(topic string) {
	path := strings.Replace(topic, "://", "/", 1) + "/compaction"
	p.put(path, "")
	eventually("the compaction has succeeded", func() bool {
		answer := must(http.Get(p.http + "/admin/v2/" + path))
		defer answer.Body.Close()
		return strings.Contains(string(must(io.ReadAll(answer.Body))), "SUCCESS")
	})
}

func compaction(place *place) {
	client := place.client()
	name := topic("compacted")
	schema := pulsar.NewStringSchema(nil)
	producer := must(client.CreateProducer(pulsar.ProducerOptions{
		Topic: name, Schema: schema, CompressionType: pulsar.LZ4, BatchingMaxPublishDelay: time.Hour,
	}))
	// Sends one batch. A message is `key=value`; `key=` deletes the key.
	send := func(messages ...string) {
		for _, message := range messages {
			key, value, _ := strings.Cut(message, "=")
			producer.SendAsync(context.Background(), &pulsar.ProducerMessage{Key: key, Payload: []byte(value)},
				func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { try(err) })
		}
		try(producer.FlushWithCtx(context.Background()))
	}
	send("a=1", "b=1", "c=1", "d=1")
	send("a=2", "e=1", "c=")
	place.compact(name)

	reader := must(client.CreateReader(pulsar.ReaderOptions{
		Topic: name, Schema: schema, StartMessageID: pulsar.EarliestMessageID(), ReadCompacted: true,
	}))
	var got []string
	for reader.HasNext() {
		ctx, cancel := context.WithTimeout(context.Background(), receiveTime)
		message := must(reader.Next(ctx))
		cancel()
		got = append(got, message.Key()+"="+string(message.Payload()))
	}
	equal(got, []string{"b=1", "d=1", "a=2", "e=1"}, "the latest value of each key")
	reader.Close()

	send("b=2", "d=")
	view := must(client.CreateTableView(pulsar.TableViewOptions{
		Topic: name, Schema: schema, SchemaValueType: reflect.TypeOf(new(string)),
	}))
	table := map[string]string{}
	for key, value := range view.Entries() {
		table[key] = *value.(*string)
	}
	equal(table, map[string]string{"a": "2", "b": "2", "e": "1"}, "the table")
	view.Close()
}
