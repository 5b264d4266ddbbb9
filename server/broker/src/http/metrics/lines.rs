//! What the metrics page says, before it is text.
//!
//! In Prometheus' text format samples of one name stand together, but topics come one after the other, each with samples of many
//! names, and with a hundred thousand of them the page has more than a hundred megabytes. So numbers are kept until all have
//! come, by name, a few bytes for each, and whom they are about; the text is made while it is read (`text`). To ask
//! the desks again for each name would take their time instead, and samples of a name would be of another moment than the next.

use super::small_numbers::SmallNumbers;
use super::text::{Length, MetricsText, write_sample, write_type};
use hulse_model::TopicName;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::Range;

/// What kind of number it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Goes up and down.
    Gauge,
    /// Only goes up, until the process ends.
    Counter,
}

/// A number on the page.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value {
    /// Most are.
    Whole(u64),
    /// Any other.
    Fraction(f64),
}

/// A label that tells samples of one name apart which are about the same: `("state", "delayed")`.
pub type Part = Option<(&'static str, &'static str)>;

/// A page in the making. Every sample has the label `cluster`.
pub struct Lines {
    subjects: Subjects,
    /// Samples that are 0 are left out.
    spares_zeros: bool,
    columns: BTreeMap<(&'static str, Part), Column>,
    /// Of the page.
    length: Length,
}

/// All samples of a name, or of a part of it.
pub struct Column {
    pub kind: Kind,
    /// Of each sample: how many subjects after the one before and whether it is a fraction, then its value.
    pub numbers: SmallNumbers,
    last_subject: usize,
}

/// Whom samples are about, in the order in which they came.
pub struct Subjects {
    /// Escaped.
    pub cluster: String,
    all: Vec<Subject>,
    /// Labels of theirs, as they are on the page.
    labels: String,
    /// Those that were needed last.
    last_labels: Range<u32>,
}

/// The broker itself where there is nothing in it.
struct Subject {
    topic: Option<TopicName>,
    more_labels: Range<u32>,
}

impl Lines {
    /// An empty page. What is added is about the broker itself.
    pub fn new(cluster: &str) -> Lines {
        let mut escaped = String::new();
        // Writing to a string cannot fail.
        let _ = escape(cluster, &mut escaped);
        let mut lines = Lines {
            subjects: Subjects {
                cluster: escaped,
                all: Vec::new(),
                labels: String::new(),
                last_labels: 0..0,
            },
            spares_zeros: false,
            columns: BTreeMap::new(),
            length: Length::default(),
        };
        lines.about_broker();
        lines
    }

    /// From now on it is about the broker itself.
    pub fn about_broker(&mut self) {
        self.spares_zeros = false;
        self.subjects.add(None, None);
    }

    /// From now on it is about one of the broker's shards.
    pub fn about_shard(&mut self, number: usize) {
        self.spares_zeros = false;
        self.subjects
            .add(None, Some(("shard", &number.to_string())));
    }

    /// From now on it is about a namespace.
    pub fn about_namespace(&mut self, name: &str) {
        self.spares_zeros = false;
        self.subjects.add(None, Some(("namespace", name)));
    }

    /// From now on it is about this topic. A hundred thousand may sleep, so of one that does only what says something has
    /// a line: what is not 0, and that nobody consumes, which alerts ask for beside a backlog.
    pub fn about_topic(&mut self, topic: &TopicName, is_awake: bool) {
        self.spares_zeros = !is_awake;
        self.subjects.add(Some(topic.clone()), None);
    }

    /// From now on it is about a subscription of the same topic.
    pub fn about_subscription(&mut self, name: &str) {
        let topic = self.subjects.all.last().and_then(|last| last.topic.clone());
        self.subjects.add(topic, Some(("subscription", name)));
    }

    /// Adds a sample.
    pub fn add(&mut self, name: &'static str, kind: Kind, value: impl Into<Value>) {
        self.add_part(name, None, kind, value);
    }

    /// The same of a name that has several samples about the same.
    pub fn add_part(
        &mut self,
        name: &'static str,
        part: Part,
        kind: Kind,
        value: impl Into<Value>,
    ) {
        let value = value.into();
        let is_zero = value == Value::Whole(0);
        if is_zero && self.spares_zeros && name != "pulsar_subscription_consumers_count" {
            return;
        }
        let subject = self.subjects.all.len() - 1;
        if !self.columns.contains_key(&(name, part)) {
            let mut parts = self.columns.range((name, None)..);
            if parts.next().is_none_or(|((next, _), _)| *next != name) {
                write_type(name, kind, &mut self.length);
            }
        }
        let column = self.columns.entry((name, part)).or_insert_with(|| Column {
            kind,
            numbers: SmallNumbers::default(),
            last_subject: 0,
        });
        column.push(subject, value);
        write_sample(
            &self.subjects,
            (name, part),
            subject,
            value,
            &mut self.length,
        );
    }

    /// The labels that every sample has, as they stand between the braces.
    pub fn common_labels(&self) -> String {
        format!("cluster=\"{}\"", self.subjects.cluster)
    }

    /// The page, with this after all samples.
    pub fn finish(self, end: String) -> MetricsText {
        MetricsText::new(self.subjects, self.columns, end, self.length)
    }
}

impl Column {
    fn push(&mut self, subject: usize, value: Value) {
        let step = (subject - self.last_subject) as u64;
        self.last_subject = subject;
        match value {
            Value::Whole(number) => {
                self.numbers.push(step << 1);
                self.numbers.push(number);
            }
            Value::Fraction(number) => {
                self.numbers.push(step << 1 | 1);
                self.numbers.push(number.to_bits());
            }
        }
    }

    /// The sample that begins at byte `at`, which is moved behind it. `subject`: whom the one before was about, and then whom
    /// this one is.
    pub fn next(&self, at: &mut usize, subject: &mut usize) -> Option<Value> {
        let step = self.numbers.next(at)?;
        let number = self.numbers.next(at)?;
        *subject += (step >> 1) as usize;
        Some(match step & 1 {
            0 => Value::Whole(number),
            _ => Value::Fraction(f64::from_bits(number)),
        })
    }
}

impl Subjects {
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
        self.all.push(Subject { topic, more_labels });
    }

    fn labels_at(&self, place: &Range<u32>) -> &str {
        let labels = self.labels.get(place.start as usize..place.end as usize);
        labels.unwrap_or_default()
    }

    /// The labels of one of them, each after a comma.
    pub fn write_labels(&self, subject: usize, into: &mut impl fmt::Write) -> fmt::Result {
        let Some(subject) = self.all.get(subject) else {
            return Ok(());
        };
        if let Some(topic) = &subject.topic {
            write_label("namespace", topic.namespace().as_str(), into)?;
            write_label("topic", topic.as_str(), into)?;
        }
        into.write_str(self.labels_at(&subject.more_labels))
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
            Value::Whole(number) => number.fmt(to),
            Value::Fraction(number) => number.fmt(to),
        }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Whole(number)
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Value {
        Value::Whole(number.into())
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Value {
        Value::Whole(number as u64)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Value {
        let whole = number as u64;
        match whole as f64 == number {
            true => Value::Whole(whole),
            false => Value::Fraction(number),
        }
    }
}
