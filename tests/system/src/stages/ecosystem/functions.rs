//! The source, function and sink in `guests/functions` as a pipeline of three LocalRunners.

use super::local_runner::Runners;
use crate::support::eventually;
use anyhow::{Result, ensure};
use serde_json::json;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const COUNT: u32 = 100;
const REFUSED: u32 = 13;

/// Fails unless the sink gets each square in order, and the refused number becomes a dead letter.
pub fn run(workspace: &Workspace) -> Result<()> {
    let mut runners = Runners::new(workspace, "functions")?;
    let [archive, file] = ["pipeline.jar", "squares.txt"].map(|it| runners.directory.join(it));
    let mut jar = Command::new("jar");
    jar.current_dir(workspace.client_cache().join("functions"));
    run_checked(jar.arg("cf").arg(&archive).arg("."), LONG_TIMEOUT)?;
    let source = json!({
        "archive": archive, "className": "Pipeline$Numbers", "configs": {"count": COUNT},
        "topicName": "numbers",
    });
    // Without batch index acks, each retry repeats the whole batch, on Apache Pulsar too.
    let consumer =
        json!({"batchIndexAckEnabled": "true", "negativeAckRedeliveryDelayMicros": "100000"});
    let function = json!({
        "jar": archive, "className": "Pipeline$Square", "userConfig": {"refused": REFUSED},
        "runtime": "JAVA", "subName": "runner", "subscriptionPosition": "Earliest",
        "inputSpecs": {"numbers": {"consumerProperties": consumer}},
        "output": "squares", "maxMessageRetries": 2, "deadLetterTopic": "refused",
    });
    let sink = json!({
        "archive": archive, "className": "Pipeline$Lines", "configs": {"file": file},
        "inputs": ["squares"], "sourceSubscriptionName": "runner",
        "sourceSubscriptionPosition": "Earliest",
    });
    let _running = [
        runners.start("source", source)?,
        runners.start("function", function)?,
        runners.start("sink", sink)?,
    ];
    let accepted = (1..=COUNT).filter(|number| *number != REFUSED);
    let expected = String::from_iter(accepted.map(|number| format!("{}\n", number * number)));
    eventually(|| {
        let found = std::fs::read_to_string(&file).unwrap_or_default();
        ensure!(found == expected, "the sink wrote {found:?}");
        for topic in ["numbers", "squares"] {
            let backlog = &runners.stats(topic)?["subscriptions"]["runner"]["msgBacklog"];
            ensure!(backlog == 0, "the backlog of {topic} is {backlog}");
        }
        Ok(())
    })?;
    let dead_letter = runners.next("refused")?;
    ensure!(dead_letter == REFUSED, "the dead letter is {dead_letter}");
    Ok(())
}
