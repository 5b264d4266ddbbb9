package main

import (
	"context"
	"fmt"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsaradmin/pkg/utils"
)

// publish sends count unbatched messages and returns the id of the last one.
func (s section) publish(topic utils.TopicName, count int) pulsar.MessageID {
	options := pulsar.ProducerOptions{Topic: topic.String(), Name: "p", DisableBatching: true}
	producer := must(s.client.CreateProducer(options))
	defer producer.Close()
	var id pulsar.MessageID
	for i := range count {
		message := pulsar.ProducerMessage{Payload: fmt.Appendf(nil, "m%d", i), Properties: map[string]string{"color": "red"}}
		id = must(producer.Send(context.Background(), &message))
	}
	return id
}

// backlogs returns the backlog of each subscription.
func (s section) backlogs(topic utils.TopicName) any {
	stats, err := s.admin.Topics().GetStatsWithOption(topic, utils.GetStatsOptions{GetPreciseBacklog: true})
	backlogs := map[string]int64{}
	for name, subscription := range stats.Subscriptions {
		backlogs[name] = subscription.MsgBacklog
	}
	return result(backlogs, err)
}

// messages drops the publish times, which vary between runs.
func messages(all []*utils.Message, err error) any {
	for _, message := range all {
		if _, ok := message.Properties["publish-time"]; ok {
			message.Properties["publish-time"] = "set"
		}
	}
	return result(all, err)
}

func subscriptionCalls(s section) {
	subscriptions, namespaces := s.admin.Subscriptions(), s.admin.Namespaces()
	namespace := *must(utils.GetNamespaceName(s.namespace))
	for _, name := range []string{"plain", "team/app", "a+b", "a b", "100%", "größe-日本"} {
		topic := s.newTopic("t", 0)
		options := pulsar.ConsumerOptions{Topic: topic.String(), SubscriptionName: name}
		must(s.client.Subscribe(options)).Close()
		s.publish(topic, 3)
		step := func(verb string, answer any) {
			s.get(name+" "+verb, map[string]any{"result": answer, "backlogs": s.backlogs(topic)})
		}
		step("create existing", result("ok", subscriptions.Create(topic, name, utils.Earliest)))
		step("peek", messages(subscriptions.PeekMessages(topic, name, 1)))
		step("skip", result("ok", subscriptions.SkipMessages(topic, name, 1)))
		step("clear backlog", result("ok", subscriptions.ClearBacklog(topic, name)))
		step("reset", result("ok", subscriptions.ResetCursorToMessageID(topic, name, utils.Earliest)))
		step("namespace clear backlog", result("ok", namespaces.ClearNamespaceBacklogForSubscription(namespace, name)))
		step("delete", result("ok", subscriptions.Delete(topic, name)))
		check(s.admin.Topics().Delete(topic, true, true))
	}
}

func messageCalls(s section) {
	subscriptions, topics := s.admin.Subscriptions(), s.admin.Topics()
	topic := s.newTopic("t", 0)
	s.do("create subscription", subscriptions.Create(topic, "s", utils.Latest))
	last := s.publish(topic, 3)
	s.get("peek", messages(subscriptions.PeekMessages(topic, "s", 2)))
	s.get("get by id", messages(subscriptions.GetMessagesByID(topic, last.LedgerID(), 1)))
	s.get("last message id", result(topics.GetLastMessageID(topic)))
	s.get("message id by time", result(topics.GetMessageID(topic, 1)))
	s.get("stats", result(topics.GetStats(topic)))
	s.get("internalStats", result(topics.GetInternalStats(topic)))
	s.do("expire recent messages", subscriptions.ExpireMessages(topic, "s", 3600))
	s.do("reset to a time", subscriptions.ResetCursorToTimestamp(topic, "s", 1))
	s.do("skip on a missing subscription", subscriptions.SkipMessages(topic, "missing", 1))
	s.do("delete a missing subscription", subscriptions.Delete(topic, "missing"))
	s.get("list subscriptions", result(subscriptions.List(topic)))
}

func schemaCalls(s section) {
	schemas, topic := s.admin.Schemas(), s.newTopic("t", 0)
	name := topic.String()
	record := `{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}`
	payload := utils.PostSchemaPayload{SchemaType: "AVRO", Schema: record, Properties: map[string]string{"k": "v"}}
	s.get("get missing", result(schemas.GetSchemaInfo(name)))
	s.do("create", schemas.CreateSchemaByPayload(name, payload))
	s.get("get", result(schemas.GetSchemaInfoWithVersion(name)))
	s.get("get by version", result(schemas.GetSchemaInfoByVersion(name, 0)))
	s.get("get all", result(schemas.GetAllSchemas(name)))
	s.get("version", result(schemas.GetVersionByPayload(name, payload)))
	s.get("compatibility", result(schemas.TestCompatibilityWithPostSchemaPayload(name, payload)))
	s.do("delete", schemas.DeleteSchema(name))
	s.get("get deleted", result(schemas.GetSchemaInfo(name)))

	bytes, schema := s.topic("bytes"), pulsar.NewBytesSchema(nil)
	producer := must(s.client.CreateProducer(pulsar.ProducerOptions{Topic: bytes.String(), Schema: schema}))
	defer producer.Close()
	consumer := must(s.client.Subscribe(pulsar.ConsumerOptions{Topic: bytes.String(), SubscriptionName: "s", Schema: schema}))
	defer consumer.Close()
	must(producer.Send(context.Background(), &pulsar.ProducerMessage{Value: []byte("m")}))
	message := must(consumer.Receive(context.Background()))
	var value []byte
	err := message.GetSchemaValue(&value)
	s.get("BytesSchema decode", result(value, err))
	s.get("BytesSchema version of a message", message.SchemaVersion())
	s.get("BytesSchema get", result(schemas.GetSchemaInfoWithVersion(bytes.String())))
}
