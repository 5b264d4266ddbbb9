//! Statistics, hooks and spans.

use crate::client::support::*;
use hulse_client::{AckKind, DeadLetter, SubscriptionType};
use opentelemetry::trace::{SpanKind, Status, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use std::sync::{Arc, Mutex};
use tracing::Instrument;
use tracing_subscriber::layer::SubscriberExt;

#[test]
fn hooks_and_statistics_follow_each_message() {
    run(async |it| {
        let log = Arc::new(Mutex::new(Vec::new()));
        let [sent, received, acked] = [(); 3].map(|()| {
            let log = log.clone();
            move |line: String| log.lock().unwrap().push(line)
        });
        let take = || std::mem::take(&mut *log.lock().unwrap());
        let producer = (it.producer("t").batching(batches(4)))
            .before_send(|message| {
                message.set_property("size", message.get().payload().len().to_string())
            })
            .after_send(|_, _| panic!("of a hook"))
            .after_send(move |message, result| {
                sent(format!(
                    "{:?} {:?}",
                    message.property("size"),
                    result.as_ref().map(|it| it.batch_index()).ok()
                ));
            });
        let producer = producer.create().await.unwrap();
        producer
            .message("none")
            .partition(1)
            .try_send()
            .unwrap_err();
        publish(&producer, 8..12).await;
        let expected = [
            r#"Some("4") None"#,
            r#"Some("1") Some(Some(0))"#,
            r#"Some("1") Some(Some(1))"#,
            r#"Some("2") Some(Some(2))"#,
            r#"Some("2") Some(Some(3))"#,
        ];
        assert_eq!(take(), expected);
        let stats = producer.stats();
        assert_eq!(
            [stats.messages_sent, stats.bytes_sent, stats.messages_failed],
            [4, 6, 0]
        );
        assert_eq!([stats.pending_messages, stats.pending_bytes], [0, 0]);
        assert!(stats.latency.quantile(0.5).is_some());

        let consumer = (it.consumer("t").subscription_type(SubscriptionType::Shared))
            .dead_letter(DeadLetter::after(0))
            .ack_timeout(20 * SOON)
            .after_receive(move |message| received(format!("{}", number(message))))
            .after_ack(move |_, id, kind| acked(format!("{} {kind:?}", id.batch_index().unwrap())));
        let consumer = consumer.subscribe().await.unwrap();
        let messages = consumer.receive_batch(4, NEVER).await.unwrap();
        consumer.ack(&messages[0]).unwrap();
        consumer
            .ack_id(messages[1].topic(), messages[1].id())
            .unwrap();
        consumer.nack(&messages[2]);
        eventually(|| consumer.stats().ack_timeouts == 1).await;
        consumer.flush().await.unwrap();
        let mut lines = take();
        lines[7..].sort();
        let last = format!("3 {:?}", AckKind::Timeout);
        assert_eq!(
            lines,
            [
                "8",
                "9",
                "10",
                "11",
                "0 Individual",
                "1 Individual",
                "2 Negative",
                "2 Individual",
                &last
            ]
        );
        let stats = consumer.stats();
        assert_eq!(
            [stats.messages_received, stats.bytes_received, stats.acks],
            [4, 6, 3]
        );
        assert_eq!([stats.nacks, stats.dead_letters], [1, 1]);
        assert!(it.client.stats().connections > 0);
    });
}

#[derive(Clone, Debug, Default)]
struct Exported(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Exported {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(spans);
        Ok(())
    }
}

#[test]
fn a_trace_continues_from_the_producer_to_the_consumer() {
    run(async |it| {
        let exported = Exported::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exported.clone())
            .build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
        let client = builder(&it.url).tracing(true).connect().await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        producer
            .send("0")
            .instrument(tracing::info_span!("request"))
            .await
            .unwrap();
        producer.message("1").partition(1).send().await.unwrap_err();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        let message = consumer.receive().await.unwrap();
        let properties = Vec::from_iter(
            message
                .properties()
                .map(|(key, value)| format!("{key}={value}")),
        );
        let id = message.id().to_string();
        consumer.ack(&message).unwrap();
        drop(message);

        let spans = exported.0.lock().unwrap();
        let named = |name: String| Vec::from_iter(spans.iter().filter(|it| it.name == name));
        let (request, topic) = (named("request".to_owned())[0], it.topic("t"));
        let (sends, process) = (
            named(format!("send {topic}")),
            named(format!("process {topic}"))[0],
        );
        let (trace, send) = (
            request.span_context.trace_id(),
            sends[0].span_context.span_id(),
        );
        assert_eq!(properties, [format!("traceparent=00-{trace}-{send}-01")]);
        assert_eq!(sends[0].parent_span_id, request.span_context.span_id());
        assert_eq!(
            (process.span_context.trace_id(), process.parent_span_id),
            (trace, send)
        );
        assert_eq!(
            [&sends[0].span_kind, &process.span_kind],
            [&SpanKind::Producer, &SpanKind::Consumer]
        );
        assert!(
            matches!(&sends[1].status, Status::Error { description } if description.contains("partition"))
        );
        for (span, key, value) in [
            (sends[0], "message.id", &*id),
            (process, "message.id", &id),
            (process, "destination.subscription.name", "s"),
            (process, "pulsar.acknowledgment.type", "acknowledge"),
        ] {
            let found = span
                .attributes
                .iter()
                .find(|it| it.key.as_str() == format!("messaging.{key}"));
            assert_eq!(
                found.map(|it| it.value.as_str()).as_deref(),
                Some(value),
                "{key}"
            );
        }
    });
}
