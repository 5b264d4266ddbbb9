//! `hulse pulsar-client`: `produce` and `consume` with the arguments and output of Apache Pulsar's
//! `pulsar-client`.

use crate::message_format::Format;
use crate::pulsar_arguments::{Result, Tool, Words};
use crate::units::parse_property;
use crate::{ConsumeArguments, consume, exit, produce};
use clap::ValueEnum;
use std::num::NonZeroU64;
use std::process::ExitCode;

const HELP: &str = "\
Usage: pulsar-client [--url URL] [--auth-plugin NAME] [--auth-params TEXT]
                     [--tlsTrustCertsFilePath FILE] COMMAND TOPIC ...

produce  -m TEXT,... | -f FILE  [-s SEPARATOR] [-n TIMES] [-k KEY] [-p KEY=VALUE,...] [-db]
consume  -s SUBSCRIPTION  [-n COUNT] [-t TYPE] [-p Earliest|Latest]

The long forms are those of Apache Pulsar. `hulse produce`, `consume` and `tail` do more.";

pub fn run(words: Words) -> ExitCode {
    match words.wants_help() {
        true => exit::print_text(HELP),
        false => execute(words).unwrap_or_else(|error| exit::with_error(exit::FAILED, &error)),
    }
}

fn execute(mut words: Words) -> Result<ExitCode> {
    let broker = words.broker(Tool::Client)?;
    match &*words.command() {
        "produce" => {
            let payloads = payloads(&mut words)?;
            let properties = words.values("-p|--properties")?;
            let properties = properties
                .iter()
                .flat_map(|it| pairs(it))
                .map(parse_property);
            // `hulse produce` never batches.
            words.flag("-db|--disable-batching");
            Ok(produce::run(&produce::Arguments {
                messages: payloads,
                times: words
                    .optional("-n|--num-produce")?
                    .map_or(1, NonZeroU64::get),
                key: words.optional("-k|--key")?,
                properties: properties.collect::<Result<_>>()?,
                key_separator: None,
                delay: None,
                from_json: false,
                encode: false,
                producer_name: None,
                is_pulsar_client: true,
                topic: words.name("topic")?,
                broker,
            }))
        }
        "consume" => Ok(consume::run(&ConsumeArguments {
            subscription: words.required("-s|--subscription-name")?,
            kind: choice(&mut words, "-t|--subscription-type", "Exclusive")?,
            position: choice(&mut words, "-p|--subscription-position", "Latest")?,
            messages: Some(words.optional("-n|--num-messages")?.unwrap_or(1)).filter(|it| *it > 0),
            format: Format::of_pulsar_client(),
            memory_limit: None,
            topic: words.name("topic")?,
            broker,
        })),
        other => Err(format!("'{other}' is not supported: --help lists what is")),
    }
}

fn payloads(words: &mut Words) -> Result<Vec<bytes::Bytes>> {
    let texts = words.values("-m|--messages")?;
    let separator = words.optional("-s|--separator")?.unwrap_or(",".to_owned());
    let mut all = Vec::new();
    for text in &texts {
        let parts = hulse_model::topic_pattern::split(&separator, text);
        let parts =
            parts.map_err(|error| format!("invalid regular expression in --separator: {error}"))?;
        all.extend(parts.into_iter().map(|it| it.to_owned().into()));
    }
    for file in words.values("-f|--files")?.iter().flat_map(|it| files(it)) {
        let read = std::fs::read(file).map_err(|error| format!("cannot read {file}: {error}"));
        all.push(read?.into());
    }
    match all.is_empty() {
        true => Err("expected --messages or --files".to_owned()),
        false => Ok(all),
    }
}

/// Pulsar's help promises lists with commas, but its tool takes each option whole. Both work here.
fn files(text: &str) -> Vec<&str> {
    match std::path::Path::new(text).exists() {
        true => vec![text],
        false => text.split(',').collect(),
    }
}

fn pairs(text: &str) -> Vec<&str> {
    match text.split(',').all(|it| it.contains('=')) {
        true => text.split(',').collect(),
        false => vec![text],
    }
}

fn choice<T: ValueEnum>(words: &mut Words, names: &str, default: &str) -> Result<T> {
    let text = words.optional::<String>(names)?;
    T::from_str(text.as_deref().unwrap_or(default), true)
}
