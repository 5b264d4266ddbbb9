//! Carries OpenTelemetry's context in the properties of a message.

use crate::util::set_property;
use hulse_pulsar_wire::proto::KeyValue;
use opentelemetry::global::get_text_map_propagator;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

struct Properties<T>(T);

impl Injector for Properties<&mut Vec<KeyValue>> {
    fn set(&mut self, key: &str, value: String) {
        // The library writes an empty `tracestate`, which Java's leaves out.
        match value.is_empty() {
            true => self.0.retain(|it| it.key() != key),
            false => set_property(self.0, key.to_owned(), value),
        }
    }
}

impl Extractor for Properties<&[KeyValue]> {
    fn get(&self, key: &str) -> Option<&str> {
        Some(self.0.iter().rfind(|it| it.key() == key)?.value())
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(KeyValue::key).collect()
    }
}

/// The application's global propagator, or else that of W3C Trace Context.
fn with_propagator<T>(mut action: impl FnMut(&dyn TextMapPropagator) -> T) -> T {
    get_text_map_propagator(|global| match global.fields().next() {
        Some(_) => action(global),
        None => action(&TraceContextPropagator::new()),
    })
}

pub fn inject(span: &Span, properties: &mut Vec<KeyValue>) {
    // If a filter leaves the span out, the trace still goes on.
    let context = span.clone().or_current().context();
    with_propagator(|it| it.inject_context(&context, &mut Properties(&mut *properties)));
}

pub fn extract(span: &Span, properties: &[KeyValue]) {
    // It fails if the subscriber does not export this span.
    let _ = span.set_parent(with_propagator(|it| it.extract(&Properties(properties))));
}
