//! Runs the steps of a scenario and checks their results.

use super::script::Scenario;
use crate::support::admin::{call_v2, warning_codes, warnings};
use crate::support::broker::RestartableBroker;
use crate::support::java::Program;
use crate::support::pulsar::Endpoints;
use crate::support::raw_connection::publish_entry;
use anyhow::{Context, Result, ensure};
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};
use hulse_test_servers::wait_until;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
/// One warning shows only after 30 seconds.
const WARNING_TIMEOUT: Duration = Duration::from_secs(50);
/// How long a consumer must get nothing.
const QUIET: Duration = Duration::from_millis(200);

/// A client and its broker.
pub struct Player {
    client: Program,
    broker: Endpoints,
    own: Option<RestartableBroker>,
}

impl Player {
    /// Only a broker that is `own` can be killed.
    pub fn new(client: Program, broker: Endpoints, own: Option<RestartableBroker>) -> Player {
        Player {
            client,
            broker,
            own,
        }
    }

    /// Replaces the client with a new one.
    pub fn connect(&mut self) -> Result<()> {
        self.step("connect", "")
            .context("the client cannot connect")
    }

    /// Stops at the first step with an unexpected result.
    pub fn play(&mut self, scenario: &Scenario) -> Result<()> {
        let prefix = format!("public/default/txn-{:x}-", getrandom::u64()?);
        for (place, step) in scenario.steps.iter().take_while(|(_, step)| step != "end") {
            let (command, expected) = step.split_once(" => ").unwrap_or((step, ""));
            self.step(&command.replace('@', &prefix), expected)
                .with_context(|| format!("{place}: {step}"))?;
        }
        Ok(())
    }

    fn step(&mut self, command: &str, expected: &str) -> Result<()> {
        match Vec::from_iter(command.split(' '))[..] {
            ["kill", ref settings @ ..] => self
                .own
                .as_mut()
                .context("only Hulse can be killed")?
                .kill_and_start(settings),
            [method @ ("PUT" | "POST" | "DELETE"), path, ref body @ ..] => call_v2(
                &self.broker,
                method,
                &format!("persistent/{path}"),
                &body.join(" "),
            )
            .map(drop),
            ["chunks", topic, bytes, ref chunks @ ..] => {
                crate::support::chunks::publish(&self.broker, topic, bytes.parse()?, chunks)
            }
            ["undecodable", topic] => {
                let metadata = MessageMetadata {
                    compression: Some(CompressionType::Zlib as i32),
                    uncompressed_size: Some(100),
                    ..MessageMetadata::default()
                };
                publish_entry(&self.broker.url, topic, metadata, b"no zlib")
            }
            ["stat", topic, subscription, field] => wait_until(TIMEOUT, || {
                let path = format!("persistent/{topic}/stats?getPreciseBacklog=true");
                let stats = call_v2(&self.broker, "GET", &path, "")?;
                check(
                    &stats["subscriptions"][subscription][field].to_string(),
                    expected,
                )
            }),
            ["warnings", topic] => wait_until(WARNING_TIMEOUT, || {
                check(&warning_codes(&self.broker, topic)?, expected)
            }),
            ["advice", topic] => {
                let all = warnings(&self.broker, topic)?;
                let advice = all.first().and_then(|it| it["advice"].as_str());
                ensure!(
                    advice.is_some_and(|it| it.contains(expected)),
                    "got {advice:?}"
                );
                Ok(())
            }
            [verb @ ("receive" | "receive-sorted"), consumer] => {
                let mut received = Vec::new();
                for name in expected.split(' ') {
                    let millis = if name == "nothing" { QUIET } else { TIMEOUT }.as_millis();
                    received.push(
                        self.client
                            .request(&format!("receive {consumer} {millis}"))?,
                    );
                }
                if verb == "receive-sorted" {
                    received.sort();
                }
                check(&received.join(" "), expected)
            }
            _ => check(&self.client.request(command)?, expected),
        }
    }
}

fn check(result: &str, expected: &str) -> Result<()> {
    let matches = match expected.strip_prefix("error ") {
        Some(part) => result.starts_with("error ") && result.contains(part),
        None => result == expected,
    };
    ensure!(matches, "got {result:?}");
    Ok(())
}
