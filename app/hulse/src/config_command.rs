//! `hulse config`: shows the effective configuration without starting a broker.

use crate::config::{
    ConfigErrors, Deployment, KeySelection, RawConfig, Row, as_json, as_text, check, rows,
};
use crate::{ConfigArguments, ConfigurationArguments, dry_run, exit};
use hulse_broker::Budget;
use serde_json::json;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

/// Prints the keys. Exits with 2 if the broker would not start.
pub fn run(arguments: &ConfigArguments) -> ExitCode {
    let deployment = match arguments.broker {
        true => Deployment::Cluster,
        false => Deployment::Standalone,
    };
    let config = match load_config(&arguments.configuration, deployment) {
        Ok(config) => config,
        Err(errors) => return exit::with_errors(exit::USAGE, &errors.0),
    };
    let selection = match (arguments.all, arguments.changed) {
        (true, _) => KeySelection::All,
        (_, true) => KeySelection::Changed,
        _ => KeySelection::SupportedOrSet,
    };
    let rows = rows(&config, selection);
    let checked = check(&config);
    let budgets = checked.as_ref().ok();
    let budgets = budgets.filter(|_| selection != KeySelection::Changed);
    let budgets = budgets.map(|checked| {
        let settings = &checked.settings;
        (
            hulse_broker::budgets(settings, hulse_admin::budgets(&settings.http)),
            hulse_broker::per_entity_budgets(settings),
        )
    });
    let text = match arguments.json {
        true => to_json(&rows, budgets),
        false => {
            let limits = |(all, each): (Vec<Budget>, Vec<Budget>)| {
                format_memory(&all) + &format_memory_per_item(&each) + &format_open_files()
            };
            as_text(&rows) + &budgets.map_or(String::new(), limits)
        }
    };
    // The reader may close the pipe early.
    let _ = std::io::stdout().lock().write_all(text.as_bytes());
    match checked {
        Ok(checked) => {
            for warning in &checked.warnings {
                tracing::warn!("{warning}");
            }
            let unknown = checked.unknown.iter().filter(|_| arguments.strict);
            let mut errors = Vec::from_iter(unknown.map(|key| format!("unknown key {key}")));
            if let Err(error) = dry_run::check(&checked, deployment) {
                errors.push(error.to_string());
            }
            match errors.is_empty() {
                true => ExitCode::SUCCESS,
                false => exit::with_errors(exit::USAGE, &errors),
            }
        }
        Err(errors) => exit::with_errors(exit::USAGE, &errors.0),
    }
}

fn to_json(rows: &[Row], budgets: Option<(Vec<Budget>, Vec<Budget>)>) -> String {
    let mut all = json!({ "keys": as_json(rows) });
    if let Some((together, each)) = budgets {
        let budget =
            |it: &Budget| json!({"what": it.description, "bytes": it.bytes, "key": it.key});
        all["memory"] = together.iter().map(budget).collect();
        all["memoryOfEach"] = each.iter().map(budget).collect();
        let max = files_max();
        all["openFiles"] = json!({"segments": hulse_broker::open_segments_max(), "all": max});
    }
    format!("{all:#}\n")
}

/// Formats the memory budgets of queues and caches.
fn format_memory(budgets: &[Budget]) -> String {
    let mut text = "\nMEMORY, at most\n".to_owned();
    text.extend(budgets.iter().map(line));
    let sum: u64 = budgets.iter().map(|budget| budget.bytes).sum();
    text.push_str(&format!("{:>6} MB  total", sum >> 20));
    let limit = hulse_os_io::memory::limit();
    text.push_str(&limit.map_or(String::new(), |limit| {
        format!(", of {} MB available to this process", limit >> 20)
    }));
    text.push('\n');
    text
}

/// Formats the additional budgets per topic and subscription.
fn format_memory_per_item(budgets: &[Budget]) -> String {
    let lines: String = budgets.iter().map(line).collect();
    format!("\nIN ADDITION, each at most (estimates)\n{lines}")
}

fn line(budget: &Budget) -> String {
    let key = budget.key.map_or(String::new(), |key| format!(" ({key})"));
    let (size, unit) = match budget.bytes {
        1..0x10_0000 => (budget.bytes >> 10, "kB"),
        _ => (budget.bytes >> 20, "MB"),
    };
    format!("{size:>6} {unit}  {}{key}\n", budget.description)
}

/// The broker's open file limit; `None` means unlimited.
fn files_max() -> Option<u64> {
    // Raise the limit as the broker does at startup. If that fails here, it fails there too.
    let _ = hulse_os_io::limits::raise_open_files();
    hulse_os_io::limits::open_files()
}

fn format_open_files() -> String {
    let max = files_max();
    format!(
        "\nOPEN FILES, at most\n{:>9}  old segments of the log, however many exist\n{:>9}  total, mostly for connections\n",
        hulse_broker::open_segments_max(),
        max.map_or("any".to_owned(), |max| max.to_string()),
    )
}

/// Reads the file, the environment and `--set`, in increasing precedence.
pub fn read_layers(
    file: Option<&Path>,
    sets: &[String],
    deployment: Deployment,
) -> Result<RawConfig, ConfigErrors> {
    let mut config = RawConfig::new(deployment);
    let named = std::env::var_os(match deployment {
        Deployment::Standalone => "PULSAR_STANDALONE_CONF",
        Deployment::Cluster => "PULSAR_BROKER_CONF",
    });
    let named = named.as_ref().filter(|path| !path.is_empty());
    if let Some(path) = file.or(named.map(Path::new)) {
        config.read_file(path)?;
    }
    config.read_environment(std::env::vars_os())?;
    for set in sets {
        config.read_set(set)?;
    }
    config.read_java_options(|name| std::env::var(name).ok())?;
    Ok(config)
}

/// Reads all layers, then the options that stand for keys.
pub fn load_config(
    arguments: &ConfigurationArguments,
    deployment: Deployment,
) -> Result<RawConfig, ConfigErrors> {
    let mut config = read_layers(arguments.config.as_deref(), &arguments.sets, deployment)?;
    arguments.pulsar.apply(&mut config)?;
    if let Some(directory) = &arguments.data_dir {
        config.put_data_directory(directory, "--data-dir")?;
    }
    Ok(config)
}
