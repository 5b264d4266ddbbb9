//! `hulse top`: the busiest topics, the largest lags, what is stalled, and dead letters.

mod broker_stats;
mod keyboard;
mod view;

use super::api::Api;
use super::error::unless;
use super::target::encoded;
use super::{AdminError, Result};
use crate::endpoint::BrokerOptions;
use crate::exit;
use crate::output::Output;
use crate::units::parse_duration;
use clap::{Args, ValueEnum, value_parser};
use hulse_admin::overview::{Overview, Sort};
use hulse_model::NamespaceName;
use hulse_model::name::url_encode;
use serde_json::json;
use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};

#[derive(Args)]
pub struct Arguments {
    /// Only this TENANT/NAMESPACE [default: all, which needs a superuser]
    #[arg(value_parser = NamespaceName::parse)]
    namespace: Option<NamespaceName>,
    /// The order of both tables [default: topics by rate, subscriptions by lag]
    #[arg(short, long, value_enum)]
    sort: Option<Order>,
    /// Only topics and subscriptions whose name contains this text
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    filter: String,
    /// The most rows of each table. A terminal shows those that fit
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u16).range(1..=500))]
    limit: u16,
    /// How long messages wait without any acknowledgement until a subscription counts as stalled
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    stalled_after: Duration,
    /// The time between updates, of which measuring takes one second
    #[arg(short, long, value_name = "DURATION", default_value = "2s", value_parser = parse_duration)]
    interval: Duration,
    /// Stop after N updates; 0 is never [default: never on a terminal, otherwise 1]
    #[arg(short = 'n', long, value_name = "N")]
    updates: Option<u64>,
    /// Print one line of JSON per update
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerOptions,
}

#[derive(Clone, Copy, ValueEnum)]
enum Order {
    Rate,
    Lag,
    Age,
    Storage,
    Name,
}

/// Apache Pulsar and earlier releases have only the slower route.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Overview,
    BrokerStats,
}

impl Arguments {
    /// Of topics and of subscriptions.
    fn orders(&self) -> [Sort; 2] {
        match self.sort {
            None => [Sort::Rate, Sort::Lag],
            Some(Order::Rate) => [Sort::Rate, Sort::RateOut],
            Some(Order::Lag) => [Sort::Lag; 2],
            Some(Order::Age) => [Sort::OldestAgeMillis; 2],
            Some(Order::Storage) => [Sort::StorageBytes, Sort::Lag],
            Some(Order::Name) => [Sort::Name; 2],
        }
    }

    fn path(&self) -> Result<String> {
        let namespace = self.namespace.as_ref().map(encoded).transpose()?;
        let namespace = namespace.map(|it| format!("/{it}")).unwrap_or_default();
        let [topics, subscriptions] = self.orders().map(|it| super::report::cell(&json!(it)));
        Ok(format!(
            "/hulse/overview{namespace}?topics={topics}&subscriptions={subscriptions}&limit={}\
             &stalledAfter={}&filter={}",
            self.limit,
            self.stalled_after.as_secs(),
            url_encode(&self.filter),
        ))
    }
}

pub fn run(arguments: &Arguments) -> ExitCode {
    let mut output = Output::new();
    match repeat(arguments, &mut output) {
        Ok(()) => output.finish(ExitCode::SUCCESS),
        Err(error) => output.finish(exit::with_error(error.exit_code(), &error)),
    }
}

fn repeat(arguments: &Arguments, output: &mut Output) -> Result<()> {
    let api = Api::new(&arguments.broker, arguments.json)?;
    let is_terminal = stdout().is_terminal() && !arguments.json;
    let updates = arguments.updates.unwrap_or(u64::from(!is_terminal));
    let (is_live, mut source) = (is_terminal && updates == 0, Source::Overview);
    let mut keyboard = None;
    for update in 1.. {
        let started = Instant::now();
        match read(&api, arguments, &mut source) {
            Ok(overview) if arguments.json => output.json(&json!(overview).to_string()),
            Ok(overview) if is_live => output.screen(&view::screen(&overview, source)),
            Ok(overview) => {
                let gap = (update > 1).then(String::new).into_iter();
                let lines = gap.chain(view::lines(&overview, source, [usize::MAX; 3]));
                lines.for_each(|line| output.line(&line));
            }
            // The broker may be restarting.
            Err(error) if is_live && update > 1 => output.screen(&[error.to_string()]),
            Err(error) => return Err(error),
        }
        output.flush();
        if is_live && update == 1 {
            keyboard = keyboard::watch();
        }
        if update == updates || output.is_closed() {
            break;
        }
        let interval = arguments.interval.max(Duration::from_secs(1));
        std::thread::sleep(interval.saturating_sub(started.elapsed()));
    }
    drop(keyboard);
    Ok(())
}

fn read(api: &Api, arguments: &Arguments, source: &mut Source) -> Result<Overview> {
    if *source == Source::Overview
        && let Some(found) = unless(exit::NOT_FOUND, api.get(&arguments.path()?))?
    {
        let invalid = |error| AdminError::new(exit::FAILED, format!("invalid overview: {error}"));
        return serde_json::from_value(found).map_err(invalid);
    }
    let overview = broker_stats::read(api, arguments)?;
    *source = Source::BrokerStats;
    Ok(overview)
}
