//! `hulse lens explain`: prints the analysis of a recording while reading it.

use crate::exit;
use crate::output::{Output, counted};
use clap::Args;
use hulse_lens::analysis::{Analyzer, Finding, FindingKind, Observation, PermitBalance};
use hulse_lens::recording::{NumberedLine, ReadError, Recording};
use hulse_transcript::{LineEvent, print_command};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;

/// Maximum number of consumers in the JSON report, which holds them until its end.
const JSON_CONSUMERS_MAX: usize = 10_000;

/// Arguments of `hulse lens explain`.
#[derive(Args)]
#[command(
    after_help = "Exits with 1 if it finds a problem, and with 2 if it cannot read the recording."
)]
pub struct Arguments {
    /// A file written by `hulse record`, or - for stdin
    recording: PathBuf,
    /// Also print every frame, with the request that it answers and its effect on permits
    #[arg(long, conflicts_with = "json")]
    frames: bool,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// Explains the recording.
pub fn run(arguments: &Arguments) -> ExitCode {
    let mut report = Report {
        output: Output::new(),
        is_json: arguments.json,
        connections: 0,
        frames: 0,
        problems: 0,
        findings: 0,
        consumers: Vec::new(),
        consumers_omitted: 0,
    };
    match explain(arguments, &mut report) {
        Ok(()) => report.output.finish(u8::from(report.problems > 0).into()),
        Err(error) => {
            _ = report.output.finish(ExitCode::SUCCESS);
            let path = arguments.recording.display();
            exit::with_error(exit::USAGE, &format!("{path}: {error}"))
        }
    }
}

fn explain(arguments: &Arguments, report: &mut Report) -> Result<(), ReadError> {
    let mut analyzer = Analyzer::default();
    let recording = Recording::open(&arguments.recording)?;
    if report.is_json {
        report.output.json(r#"{"findings":["#);
    }
    for line in recording {
        let line = match line {
            Err(error @ ReadError::Truncated(_)) => {
                report.incomplete(error.to_string());
                break;
            }
            line => line?,
        };
        let observation = analyzer.observe(line.number, &line.line);
        report.connections += u64::from(matches!(line.line.event, LineEvent::Opened));
        report.frames += u64::from(matches!(line.line.event, LineEvent::Frame(..)));
        if arguments.frames {
            report.output.line(&annotated(&line, &observation));
        }
        report.results(&mut analyzer);
        if report.output.is_closed() {
            return Ok(());
        }
    }
    if report.frames == 0 {
        report.incomplete("the recording has no frames".to_owned());
    }
    analyzer.finish();
    report.results(&mut analyzer);
    report.summary(&analyzer);
    Ok(())
}

fn annotated(NumberedLine { number, line }: &NumberedLine, observation: &Observation) -> String {
    let mut text = format!("{number:>5}  connection {}  ", line.connection);
    text += &match &line.event {
        LineEvent::Opened => "opened".to_owned(),
        LineEvent::Closed(endpoint) => format!("closed by {}", endpoint.name()),
        LineEvent::Bytes(sender, bytes) => {
            format!("{}! {} bytes", sender.abbreviation(), bytes.len())
        }
        LineEvent::Frame(sender, frame) => {
            let entry = frame
                .payload
                .as_ref()
                .map(|entry| format!(" + {} bytes", entry.len()));
            let command = print_command(&frame.command);
            format!(
                "{} {command}{}",
                sender.abbreviation(),
                entry.unwrap_or_default()
            )
        }
    };
    if let Some(request) = &observation.request {
        let name = request.command.as_str_name();
        text += &format!(
            "  # answers {name} of line {} after {} ms",
            request.line, request.millis
        );
    }
    if let Some(permits) = &observation.permits {
        text += &format!(
            "  # permits {:+}, balance {}",
            permits.change,
            permits.after.balance()
        );
    }
    text
}

struct Report {
    output: Output,
    is_json: bool,
    connections: u64,
    frames: u64,
    problems: u64,
    findings: u64,
    /// As JSON.
    consumers: Vec<String>,
    consumers_omitted: u64,
}

impl Report {
    fn results(&mut self, analyzer: &mut Analyzer) {
        for balance in analyzer.take_final_balances() {
            self.consumer(&balance);
        }
        for finding in analyzer.take_findings() {
            self.finding(&finding);
        }
    }

    fn consumer(&mut self, consumer: &PermitBalance) {
        let PermitBalance {
            connection,
            consumer_id,
            topic,
            subscription,
            window,
            granted,
            used,
            acknowledged,
        } = consumer;
        let balance = consumer.balance();
        if self.is_json {
            let object = json!({
                "connection": connection, "consumer_id": consumer_id,
                "topic": topic, "subscription": subscription, "window": window, "granted": granted,
                "used": used, "acknowledged": acknowledged, "balance": balance,
            });
            return match self.consumers.len() < JSON_CONSUMERS_MAX {
                true => self.consumers.push(object.to_string()),
                false => self.consumers_omitted += 1,
            };
        }
        self.output.line(&format!(
            "connection {connection}: consumer {consumer_id} of {subscription} on {topic}: \
             {granted} permits granted, {used} used, {acknowledged} acknowledged, balance {balance}"
        ));
    }

    fn incomplete(&mut self, text: String) {
        self.finding(&Finding {
            kind: FindingKind::Incomplete,
            connection: 0,
            text,
            frames: Vec::new(),
        });
    }

    fn finding(&mut self, finding: &Finding) {
        self.problems += u64::from(finding.kind != FindingKind::Incomplete);
        self.findings += 1;
        let (kind, text) = (finding.kind.name(), &finding.text);
        let connection = Some(finding.connection).filter(|number| *number != 0);
        if self.is_json {
            let frames = finding.frames.iter();
            let frames = frames.map(|frame| json!({"line": frame.line, "text": frame.text()}));
            let object = json!({
                "kind": kind, "connection": connection, "text": text,
                "frames": frames.collect::<Value>(),
            });
            let comma = if self.findings == 1 { "" } else { "," };
            return self.output.json(&format!("{comma}{object}"));
        }
        let place = connection.map(|number| format!("connection {number}: "));
        self.output
            .line(&format!("{kind}: {}{text}", place.unwrap_or_default()));
        for frame in &finding.frames {
            self.output.line(&format!("    {frame}"));
        }
    }

    fn summary(&mut self, analyzer: &Analyzer) {
        let requests = analyzer.request_totals();
        if self.is_json {
            let requests = requests.iter().map(|(name, totals)| {
                json!({
                    "command": name, "sent": totals.sent, "answered": totals.answered,
                    "failed": totals.failed, "slowest_ms": totals.slowest_millis,
                })
            });
            let (consumers, omitted) = (self.consumers.join(","), self.consumers_omitted);
            self.output.json(&format!(
                r#"],"consumers":[{consumers}],"consumers_omitted":{omitted},"#
            ));
            self.output
                .json(&format!(r#""requests":{},"#, requests.collect::<Value>()));
            let Report {
                connections,
                frames,
                problems,
                ..
            } = self;
            let totals =
                format!(r#""connections":{connections},"frames":{frames},"problems":{problems}}}"#);
            return self.output.json(&totals);
        }
        if let Some(width) = requests.keys().map(|name| name.len().max(7)).max() {
            self.output.line("");
            self.output.line(&format!(
                "{:width$}      sent  answered    failed  slowest ms",
                "request"
            ));
            for (name, totals) in requests {
                self.output.line(&format!(
                    "{name:width$}  {:8}  {:8}  {:8}  {:10}",
                    totals.sent, totals.answered, totals.failed, totals.slowest_millis
                ));
            }
            self.output.line("");
        }
        let problems = match self.problems {
            0 => "no problems".to_owned(),
            count => counted(count, "problem"),
        };
        let (frames, connections) = (
            counted(self.frames, "frame"),
            counted(self.connections, "connection"),
        );
        self.output
            .line(&format!("{frames} on {connections}: {problems}"));
    }
}
