//! What the metrics page says, before it is text.
//!
//! In Prometheus' text format samples of one name stand together, but topics come one after the other, each with samples of many
//! names, and with a hundred thousand of them the page has more than a hundred megabytes. So numbers are kept until all have
//! come, by name, a few bytes for each, and whom they are about; the text is made while it is read (`text`). To ask
//! the desks again for each name would take their time instead, and samples of a name would be of another moment than the next.

use super::text::{Length, MetricsText, write_sample, write_type};
use super::varint_vec::VarintVec;
use hulse_model::TopicName;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::Range;

/// What kind of number it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricType {
    /// Goes up and down.
    Gauge,
    /// Only goes up, until the process ends.
    Counter,
}

/// A number on the page.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value {
    /// Most are.
    Integer(u64),
    /// Any other.
    Float(f64),
}

/// A label that tells samples of one name apart which are about the same: `("state", "delayed")`.
pub type ExtraLabel = Option<(&'static str, &'static str)>;

/// A page in the making. Every sample has the label `cluster`.
pub struct Samples {
    label_sets: LabelSets,
    /// Samples that are 0 are left out.
    omits_zeros: bool,
    columns: BTreeMap<(&'static str, ExtraLabel), Column>,
    /// Of the page.
    length: Length,
}

/// All samples of a name, or of a part of it.
pub struct Column {
    pub kind: MetricType,
    /// Of each sample: how many subjects after the one before and whether it is a fraction, then its value.
    pub numbers: VarintVec,
    last_label_set: usize,
}

/// Whom samples are about, in the order in which they came.
pub struct LabelSets {
    /// Escaped.
    pub cluster: String,
    all: Vec<LabelSet>,
    /// Labels of theirs, as they are on the page.
    labels: String,
    /// Those that were needed last.
    last_labels: Range<u32>,
}

/// The broker itself where there is nothing in it.
struct LabelSet {
    topic: Option<TopicName>,
    more_labels: Range<u32>,
}

impl Samples {
    /// An empty page. What is added is about the broker itself.
    pub fn new(cluster: &str) -> Samples {
        let mut escaped = String::new();
        // Writing to a string cannot fail.
        let _ = escape(cluster, &mut escaped);
        let mut samples = Samples {
            label_sets: LabelSets {
                cluster: escaped,
                all: Vec::new(),
                labels: String::new(),
                last_labels: 0..0,
            },
            omits_zeros: false,
            columns: BTreeMap::new(),
            length: Length::default(),
        };
        samples.begin_broker();
        samples
    }

    /// From now on it is about the broker itself.
    pub fn begin_broker(&mut self) {
        self.omits_zeros = false;
        self.label_sets.add(None, None);
    }

    /// From now on it is about one of the broker's shards.
    pub fn begin_shard(&mut self, number: usize) {
        self.omits_zeros = false;
        self.label_sets
            .add(None, Some(("shard", &number.to_string())));
    }

    /// From now on it is about a namespace.
    pub fn begin_namespace(&mut self, name: &str) {
        self.omits_zeros = false;
        self.label_sets.add(None, Some(("namespace", name)));
    }

    /// From now on it is about this topic. A hundred thousand may sleep, so of one that does only what says something has
    /// a line: what is not 0, and that nobody consumes, which alerts ask for beside a backlog.
    pub fn begin_topic(&mut self, topic: &TopicName, is_loaded: bool) {
        self.omits_zeros = !is_loaded;
        self.label_sets.add(Some(topic.clone()), None);
    }

    /// From now on it is about a subscription of the same topic.
    pub fn begin_subscription(&mut self, name: &str) {
        let topic = self
            .label_sets
            .all
            .last()
            .and_then(|last| last.topic.clone());
        self.label_sets.add(topic, Some(("subscription", name)));
    }

    /// Adds a sample.
    pub fn add(&mut self, name: &'static str, kind: MetricType, value: impl Into<Value>) {
        self.add_labeled(name, None, kind, value);
    }

    /// The same of a name that has several samples about the same.
    pub fn add_labeled(
        &mut self,
        name: &'static str,
        extra_label: ExtraLabel,
        kind: MetricType,
        value: impl Into<Value>,
    ) {
        let value = value.into();
        let is_zero = value == Value::Integer(0);
        if is_zero && self.omits_zeros && name != "pulsar_subscription_consumers_count" {
            return;
        }
        let label_set = self.label_sets.all.len() - 1;
        if !self.columns.contains_key(&(name, extra_label)) {
            let mut parts = self.columns.range((name, None)..);
            if parts.next().is_none_or(|((next, _), _)| *next != name) {
                write_type(name, kind, &mut self.length);
            }
        }
        let column = self
            .columns
            .entry((name, extra_label))
            .or_insert_with(|| Column {
                kind,
                numbers: VarintVec::default(),
                last_label_set: 0,
            });
        column.push(label_set, value);
        write_sample(
            &self.label_sets,
            (name, extra_label),
            label_set,
            value,
            &mut self.length,
        );
    }

    /// The labels that every sample has, as they stand between the braces.
    pub fn common_labels(&self) -> String {
        format!("cluster=\"{}\"", self.label_sets.cluster)
    }

    /// The page, with this after all samples.
    pub fn finish(self, trailer: String) -> MetricsText {
        MetricsText::new(self.label_sets, self.columns, trailer, self.length)
    }
}

impl Column {
    fn push(&mut self, label_set: usize, value: Value) {
        let step = (label_set - self.last_label_set) as u64;
        self.last_label_set = label_set;
        match value {
            Value::Integer(number) => {
                self.numbers.push(step << 1);
                self.numbers.push(number);
            }
            Value::Float(number) => {
                self.numbers.push(step << 1 | 1);
                self.numbers.push(number.to_bits());
            }
        }
    }

    /// The sample that begins at byte `at`, which is moved behind it. `subject`: whom the one before was about, and then whom
    /// this one is.
    pub fn next(&self, offset: &mut usize, label_set: &mut usize) -> Option<Value> {
        let step = self.numbers.next(offset)?;
        let number = self.numbers.next(offset)?;
        *label_set += (step >> 1) as usize;
        Some(match step & 1 {
            0 => Value::Integer(number),
            _ => Value::Float(f64::from_bits(number)),
        })
    }
}

impl LabelSets {
    fn add(&mut self, topic: Option<TopicName>, more: Option<(&str, &str)>) {
        let begin = self.labels.len() as u32;
        if let Some((label, text)) = more {
            let _ = write_label(label, text, &mut self.labels);
        }
        let mut more_labels = begin..self.labels.len() as u32;
        // Subscriptions of many topics have the same name.
        if more.is_some() && self.labels_at(&self.last_labels) == self.labels_at(&more_labels) {
            self.labels.truncate(begin as usize);
            more_labels = self.last_labels.clone();
        }
        if more.is_some() {
            self.last_labels = more_labels.clone();
        }
        self.all.push(LabelSet { topic, more_labels });
    }

    fn labels_at(&self, range: &Range<u32>) -> &str {
        let labels = self.labels.get(range.start as usize..range.end as usize);
        labels.unwrap_or_default()
    }

    /// The labels of one of them, each after a comma.
    pub fn write_labels(&self, label_set: usize, into: &mut impl fmt::Write) -> fmt::Result {
        let Some(label_set) = self.all.get(label_set) else {
            return Ok(());
        };
        if let Some(topic) = &label_set.topic {
            write_label("namespace", topic.namespace().as_str(), into)?;
            write_label("topic", topic.as_str(), into)?;
        }
        into.write_str(self.labels_at(&label_set.more_labels))
    }
}

/// A label after a comma.
pub fn write_label(label: &str, text: &str, into: &mut impl fmt::Write) -> fmt::Result {
    into.write_str(",")?;
    into.write_str(label)?;
    into.write_str("=\"")?;
    escape(text, into)?;
    into.write_str("\"")
}

fn escape(text: &str, into: &mut impl fmt::Write) -> fmt::Result {
    let is_special = |byte| matches!(byte, b'\\' | b'"' | b'\n');
    if !text.bytes().any(is_special) {
        return into.write_str(text);
    }
    text.chars().try_for_each(|char| match char {
        '\\' => into.write_str("\\\\"),
        '"' => into.write_str("\\\""),
        '\n' => into.write_str("\\n"),
        other => into.write_char(other),
    })
}

impl Display for Value {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(number) => number.fmt(to),
            Value::Float(number) => number.fmt(to),
        }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Integer(number)
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Value {
        Value::Integer(number.into())
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Value {
        Value::Integer(number as u64)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Value {
        let whole = number as u64;
        match whole as f64 == number {
            true => Value::Integer(whole),
            false => Value::Float(number),
        }
    }
}
