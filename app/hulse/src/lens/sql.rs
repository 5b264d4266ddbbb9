//! `hulse lens sql`: queries a live broker or a recording.

use super::rows::RowPrinter;
use crate::endpoint::BrokerOptions;
use crate::http_client::HttpClient;
use crate::output::Output;
use crate::{exit, log, units};
use clap::Args;
use hulse_lens::recording::{ReadError, Recording};
use hulse_lens_sql::live::{self, AdminApi, Response};
use hulse_lens_sql::{Database, SqlError, recorded, tables_read};
use hulse_model::TopicName;
use std::cell::Cell;
use std::path::PathBuf;
use std::process::ExitCode;
use tracing::Level;

/// Arguments of `hulse lens sql`.
#[derive(Args)]
#[command(
    after_help = "A broker has the tables messages, subscription_cursor, subscription_pending and consumers.\nA recording has frames and permits. \"PRAGMA table_info(messages)\" lists a table's columns."
)]
pub struct Arguments {
    /// A SELECT statement in SQLite's dialect
    #[arg(required_unless_present = "export")]
    query: Option<String>,
    /// Query a file written by `hulse record`, or - for stdin, instead of a broker
    #[arg(short, long, value_name = "RECORDING", conflicts_with_all = ["url", "ConnectionOptions"])]
    file: Option<PathBuf>,
    /// Load only this topic, with its partitions; may be repeated. Required above 1,000 topics or
    /// 100,000 entries
    #[arg(long = "topic", value_name = "TOPIC", value_parser = TopicName::parse)]
    topics: Vec<TopicName>,
    /// Fail if the tables, which are held in memory, exceed this size
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = units::parse_size)]
    max_size: u64,
    /// Print an array of row objects
    #[arg(long, requires = "query")]
    json: bool,
    /// Write all tables to a new SQLite database
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    #[command(flatten)]
    broker: BrokerOptions,
}

/// Loads the tables and runs the query.
pub fn run(arguments: &Arguments) -> ExitCode {
    let client = match arguments.file {
        Some(_) => Ok(None),
        None => HttpClient::of(&arguments.broker).map(|it| Some(Live(it, exit::FAILED.into()))),
    };
    let client = match client {
        Ok(client) => client,
        Err(error) => return exit::with_error(error.exit_code(), &error),
    };
    let mut output = Output::new();
    let outcome = load(arguments, client.as_ref()).and_then(|database| {
        let Some(query) = &arguments.query else {
            return Ok(());
        };
        let mut printer = RowPrinter::new(&mut output, arguments.json);
        let names = database.query(query, &mut |names, row| printer.row(names, row))?;
        printer.finish(&names);
        Ok(())
    });
    let code = output.finish(ExitCode::SUCCESS);
    match (outcome, &arguments.file) {
        (Ok(()), _) => code,
        (Err(error @ (SqlError::Query(_) | SqlError::NotReadOnly)), _) => {
            exit::with_error(exit::USAGE, &error)
        }
        (Err(SqlError::Recording(error)), Some(path)) => {
            exit::with_error(exit::FAILED, &format!("{}: {error}", path.display()))
        }
        (Err(error), _) => exit::with_error(client.map_or(exit::FAILED, |it| it.1.get()), &error),
    }
}

fn load(arguments: &Arguments, client: Option<&Live>) -> Result<Database, SqlError> {
    let all = client.map_or(recorded::TABLES, |_| live::TABLES);
    let read = arguments
        .query
        .as_ref()
        .map(|query| tables_read(all, query))
        .transpose()?;
    let tables = read
        .as_deref()
        .filter(|_| arguments.export.is_none())
        .unwrap_or(all);
    if let Some(path) = arguments.export.as_ref().filter(|path| path.exists()) {
        let reason = "it exists and will not be overwritten".to_owned();
        return Err(SqlError::Export(path.clone(), reason));
    }
    let database = Database::new(all, arguments.max_size)?;
    if let Some(client) = client {
        live::load(&database, tables, client, &arguments.topics)?;
    }
    if let Some(path) = &arguments.file {
        let mut recording = Recording::open(path).map_err(ReadError::Io)?;
        for warning in recorded::load(&database, tables, &mut recording, &arguments.topics)? {
            log::print_line(
                Level::WARN,
                &format!("hulse: {}: {warning}", path.display()),
            );
        }
    }
    if let Some(path) = &arguments.export {
        database.export(path)?;
    }
    Ok(database)
}

/// A broker, and the exit code that its latest responses call for if the command fails.
struct Live(HttpClient, Cell<u8>);

impl AdminApi for Live {
    fn get(&self, paths: &[String]) -> Result<Vec<Response>, String> {
        let responses = self.0.get_all(paths).map_err(|error| {
            self.1.set(error.exit_code());
            error.to_string()
        })?;
        let status = responses.iter().map(|it| it.0).find(|it| *it >= 400);
        self.1
            .set(status.map_or(exit::FAILED, |it| exit::of_status(it, "")));
        let responses = responses.into_iter().map(|(status, headers, body)| {
            let headers = headers.iter().map(|(name, value)| {
                let latin1 = value.as_bytes().iter().copied().map(char::from);
                (name.to_string(), latin1.collect())
            });
            Response {
                status,
                headers: headers.collect(),
                body,
            }
        });
        Ok(responses.collect())
    }
}
