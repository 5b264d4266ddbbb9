use crate::config::kind::Kind;
use crate::config::setters::{all, apply};
use crate::config::table::{Class, find, keys};
use hulse_broker::BrokerSettings;
use std::collections::BTreeSet;

#[test]
fn rows_are_valid_and_keys_are_unique() {
    let names: BTreeSet<&str> = keys().iter().map(|key| key.name).collect();
    assert_eq!(names.len(), keys().len());
    for key in keys() {
        let is_computed = key.default.starts_with('(');
        let is_valid = key.default.is_empty() || is_computed || key.parse(key.default).is_some();
        assert!(is_valid, "{}: the default is not allowed", key.name);
        for also in &key.also_accepted {
            let is_valid = also.starts_with("..") || key.parse(also).is_some();
            assert!(is_valid, "{}: '{also}' is not allowed", key.name);
        }
        let needs_note = matches!(key.class, Class::Guards | Class::Inert | Class::Partly);
        assert!(
            !needs_note || !key.note.is_empty(),
            "{}: missing note",
            key.name
        );
        assert!(key.kind != Kind::Choice || !key.allowed.is_empty());
    }
}

#[test]
fn exactly_the_supported_keys_have_a_setter() {
    let mut supported: Vec<&str> = keys()
        .iter()
        .filter(|key| key.is_supported())
        .map(|key| key.name)
        .collect();
    let mut with_setter: Vec<&str> = all().map(|(name, _)| *name).collect();
    with_setter.extend(crate::config::nats::SETTERS.iter().map(|(name, _)| *name));
    supported.sort_unstable();
    with_setter.sort_unstable();
    assert_eq!(supported, with_setter);
}

#[test]
fn the_defaults_of_the_table_are_those_of_the_broker() {
    let mut settings = BrokerSettings::default();
    for (name, _) in all() {
        let key = find(name).unwrap();
        if key.default.is_empty() && matches!(key.kind, Kind::Int | Kind::Port) {
            // An unset number is never applied.
            continue;
        }
        apply(name, key.parse(key.default).unwrap(), &mut settings).unwrap();
        assert_eq!(settings, BrokerSettings::default(), "{name}");
    }
    assert!(settings.topics.batch_index_acks);
}

#[test]
fn boundary_values_change_the_settings() {
    for (name, _) in all() {
        let key = find(name).unwrap();
        let ends: Vec<String> = match key.kind {
            Kind::Bool => vec!["true".into(), "false".into()],
            Kind::Port => vec!["0".into(), "65535".into()],
            Kind::Int | Kind::Long => {
                let words = key.expected();
                let mut numbers = words.split(' ').filter(|word| word.parse::<i64>().is_ok());
                [numbers.next(), numbers.next()]
                    .map(|end| end.unwrap().to_owned())
                    .to_vec()
            }
            _ if key.allowed.starts_with("NAME:") => vec!["other:pulsar://other:1".into()],
            _ if key.allowed.starts_with("hulse:") => vec!["hulse:key == 'a'".into()],
            _ if key.allowed == "tenant/namespace" => vec!["other/other".into()],
            _ if key.allowed.contains("origins") => vec!["https://other".into()],
            _ if name.ends_with("Interceptors") => {
                vec!["org.apache.pulsar.common.intercept.AppendIndexMetadataInterceptor".into()]
            }
            Kind::Choice | Kind::List if !key.allowed.is_empty() => {
                key.allowed.split('|').map(str::to_owned).collect()
            }
            Kind::Decimal => vec!["2.5".into()],
            _ => vec!["other".into()],
        };
        let both = ends.iter().map(|end| {
            let mut settings = BrokerSettings::default();
            apply(name, key.parse(end).unwrap(), &mut settings)
                .unwrap_or_else(|| panic!("{name}={end}"));
            settings
        });
        let both: Vec<BrokerSettings> = both.collect();
        let default = BrokerSettings::default();
        assert!(both.iter().any(|settings| *settings != default), "{name}");
    }
}

/// A bucket larger than the in-memory limit would never be written, and later entries would never
/// be read.
#[test]
fn a_bucket_of_delayed_messages_fits_into_memory() {
    let mut settings = BrokerSettings::default();
    let key = find("delayedDeliveryMinIndexCountPerBucket").unwrap();
    apply(key.name, key.parse("1000000").unwrap(), &mut settings).unwrap();
    assert!(settings.topics.delayed_bucket_entries < settings.topics.delayed_max);
}
