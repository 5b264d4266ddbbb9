//! The rule file: one `ACTION COMMAND [OPTION=VALUE]...` per line; `#` starts a comment.

use super::{refusal, topics};
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::ServerError;
use hulse_pulsar_wire::proto::base_command::Type;
use hulse_transcript::Endpoint;
use std::time::Duration;
use thiserror::Error;

/// Maximum number of rules. Each frame is compared with all of them.
const RULES_MAX: usize = 1000;

const DELAY_MAX: Duration = Duration::from_secs(3600);

/// An invalid line of a rule file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {reason}")]
pub struct RuleError {
    /// The line number, from 1.
    pub line: usize,
    /// What is wrong.
    pub reason: String,
}

/// What happens to a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// It is forwarded this long after its arrival.
    Delay(Duration),
    /// This many of its bytes are forwarded, and the connection is closed.
    Cut(usize),
    Corrupt,
    Drop,
    /// The proxy answers it with this error.
    Refuse(ServerError),
}

#[derive(Debug)]
pub struct Rule {
    pub line: usize,
    pub text: String,
    pub action: Action,
    /// `None` matches every command.
    pub command: Option<Type>,
    pub from: Option<Endpoint>,
    /// A full topic name.
    pub topic: Option<String>,
    pub after: u64,
    pub every: u64,
    pub times: u64,
    pub probability: f64,
}

impl Rule {
    pub fn matches(&self, speaker: Endpoint, kind: Type, topic: Option<&str>) -> bool {
        let is_topic = |wanted: &str| {
            let rest = topic.and_then(|topic| topic.strip_prefix(wanted));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("-partition-"))
        };
        self.command.is_none_or(|command| command == kind)
            && self.from.is_none_or(|from| from == speaker)
            && self.topic.as_deref().is_none_or(is_topic)
    }
}

pub fn parse(text: &str) -> Result<Vec<Rule>, Vec<RuleError>> {
    let (mut rules, mut errors) = (Vec::new(), Vec::new());
    for (line, text) in (1..).zip(text.lines()) {
        let words = text.split_whitespace();
        let words: Vec<&str> = words.take_while(|word| !word.starts_with('#')).collect();
        if words.is_empty() {
            continue;
        }
        if rules.len() + errors.len() == RULES_MAX {
            let reason = format!("a file can have at most {RULES_MAX} rules");
            errors.push(RuleError { line, reason });
            break;
        }
        match parse_rule(line, &words) {
            Ok(rule) => rules.push(rule),
            Err(reason) => errors.push(RuleError { line, reason }),
        }
    }
    match errors.is_empty() {
        true => Ok(rules),
        false => Err(errors),
    }
}

fn parse_rule(line: usize, words: &[&str]) -> Result<Rule, String> {
    let [verb, command, options @ ..] = words else {
        return Err("expected an action and a command, as in: corrupt MESSAGE every=10".into());
    };
    let (action, own_option) = match *verb {
        "delay" => (Action::Delay(Duration::ZERO), "time, "),
        "cut" => (Action::Cut(0), "bytes, "),
        "corrupt" => (Action::Corrupt, ""),
        "drop" => (Action::Drop, ""),
        "refuse" => (Action::Refuse(ServerError::ServiceNotReady), "error, "),
        _ => {
            return Err(format!(
                "unknown action {verb:?}; expected delay, cut, corrupt, drop or refuse"
            ));
        }
    };
    let mut rule = Rule {
        line,
        text: words.join(" "),
        action,
        command: parse_command(command)?,
        from: None,
        topic: None,
        after: 0,
        every: 1,
        times: u64::MAX,
        probability: 1.0,
    };
    let mut names = Vec::new();
    for option in options {
        let Some((name, value)) = option.split_once('=') else {
            return Err(format!("expected OPTION=VALUE, not {option:?}"));
        };
        if names.contains(&name) {
            return Err(format!("{name} is given twice"));
        }
        names.push(name);
        match set_option(&mut rule, name, value) {
            Ok(true) => {}
            Ok(false) => {
                return Err(format!(
                    "{verb} has no option {name:?}; expected {own_option}from, topic, after, \
                     every, times or probability"
                ));
            }
            Err(expected) => return Err(format!("{name} must be {expected}, not {value:?}")),
        }
    }
    validate(&rule)?;
    Ok(rule)
}

fn parse_command(word: &str) -> Result<Option<Type>, String> {
    match Type::from_str_name(&word.to_ascii_uppercase()) {
        Some(kind) => Ok(Some(kind)),
        None if word == "*" => Ok(None),
        None => Err(format!(
            "unknown command {word:?}; expected * or a name as in a recording, such as LOOKUP, \
             SEND, SEND_RECEIPT or MESSAGE"
        )),
    }
}

/// Returns whether the rule has this option. The error describes the valid values.
fn set_option(rule: &mut Rule, name: &str, value: &str) -> Result<bool, &'static str> {
    let positive = || {
        let number = value.parse().ok().filter(|number: &u64| *number > 0);
        number.ok_or("a whole number above 0")
    };
    match (name, &mut rule.action) {
        ("time", Action::Delay(time)) => {
            *time = parse_time(value).ok_or("from 1ms to 3600s, such as 200ms or 2s")?;
        }
        ("bytes", Action::Cut(bytes)) => *bytes = value.parse().or(Err("a whole number"))?,
        ("error", Action::Refuse(error)) => {
            *error = ServerError::from_str_name(value).ok_or(
                "a ServerError of the protocol, such as ServiceNotReady or TooManyRequests",
            )?;
        }
        ("from", _) => {
            rule.from = Some(match value {
                "client" => Endpoint::Client,
                "broker" => Endpoint::Broker,
                _ => return Err("client or broker"),
            });
        }
        ("topic", _) => {
            let topic = TopicName::parse(value).or(Err("a topic name"))?;
            rule.topic = Some(topic.to_string());
        }
        ("after", _) => rule.after = value.parse().or(Err("a whole number"))?,
        ("every", _) => rule.every = positive()?,
        ("times", _) => rule.times = positive()?,
        ("probability", _) => {
            let probability = value
                .parse()
                .ok()
                .filter(|it: &f64| *it > 0.0 && *it <= 1.0);
            rule.probability = probability.ok_or("above 0 and at most 1")?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn parse_time(value: &str) -> Option<Duration> {
    let time = match value.strip_suffix("ms") {
        Some(millis) => Duration::from_millis(millis.parse().ok()?),
        None => Duration::from_secs(value.strip_suffix('s')?.parse().ok()?),
    };
    (!time.is_zero() && time <= DELAY_MAX).then_some(time)
}

fn validate(rule: &Rule) -> Result<(), String> {
    let is_one_of = |kinds: &[Type]| rule.command.is_some_and(|kind| kinds.contains(&kind));
    let list = |kinds: &[Type]| {
        let names: Vec<&str> = kinds.iter().map(Type::as_str_name).collect();
        names.join(", ")
    };
    match rule.action {
        Action::Delay(Duration::ZERO) => Err("delay needs a time, such as time=200ms".into()),
        Action::Refuse(_)
            if !is_one_of(refusal::REQUESTS) || rule.from == Some(Endpoint::Broker) =>
        {
            let requests = list(refusal::REQUESTS);
            Err(format!("refuse applies to a client's {requests}"))
        }
        _ if rule.topic.is_some() && rule.command.is_some() && !is_one_of(topics::COMMANDS) => {
            Err(format!("topic applies to {}", list(topics::COMMANDS)))
        }
        _ => Ok(()),
    }
}
