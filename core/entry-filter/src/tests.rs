use crate::{Filter, FilterError, FilterResult, TEXT_BYTES_MAX, evaluate};
use bytes::Bytes;
use hulse_model::AckSet;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CompressionType, KeyValue, MessageMetadata, SingleMessageMetadata};

mod differential;

fn pairs(all: &[(&str, &str)]) -> Vec<KeyValue> {
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: Some((*key).to_owned()),
        value: Some((*value).to_owned()),
    };
    all.iter().map(pair).collect()
}

fn metadata() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(2),
        ..Default::default()
    }
}

fn message(key: &str, properties: &[(&str, &str)]) -> Bytes {
    let metadata = MessageMetadata {
        properties: pairs(properties),
        partition_key: Some(key.to_owned()),
        ..metadata()
    };
    encode_entry(&metadata, b"payload")
}

/// A batch whose messages have this property.
fn batch(
    name: &str,
    values: &[&str],
    change: impl Fn(&mut MessageMetadata, Bytes) -> Bytes,
) -> Bytes {
    let mut batch = BatchBuilder::new();
    for value in values {
        let metadata = SingleMessageMetadata {
            properties: pairs(&[(name, value)]),
            ..Default::default()
        };
        batch.push(metadata, b"payload");
    }
    let mut metadata = MessageMetadata {
        num_messages_in_batch: Some(values.len() as i32),
        uncompressed_size: Some(batch.size_bytes() as u32),
        ..metadata()
    };
    let payload = change(&mut metadata, batch.finish());
    encode_entry(&metadata, &payload)
}

fn filter(text: &str) -> Filter {
    Filter::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Returns `None` if evaluation fails.
fn eval(text: &str, entry: &Bytes) -> Option<bool> {
    let result = evaluate([&filter(text)].into_iter(), entry, None);
    assert_eq!(result.evaluated, 1);
    (result.failed == 0).then_some(result.rejected == 0)
}

#[test]
fn evaluates_properties_and_key() {
    let order = message("k-7", &[("region", "eu"), ("price", "12"), ("x-y", "z")]);
    for (text, expected) in [
        ("properties.region == 'eu'", true),
        ("properties['x-y'] != 'z'", false),
        ("has(properties.region) && 'price' in properties", true),
        ("has(properties.other)", false),
        ("properties.other == ''", true),
        (
            "int(properties.price) > 11 && int(properties.price) % 5 == 2",
            true,
        ),
        ("double(properties.price) < 11.5", false),
        (
            "key.startsWith('k-') && !key.endsWith('8') && key.contains('-')",
            true,
        ),
        ("key.matches('^k-[0-9]+$')", true),
        ("size(key) == 3 && properties.region.size() == 2", true),
        ("properties.region in ['us', 'eu']", true),
        ("int(properties.price) in [1, 2]", false),
        ("-int(properties.price) + 2 * 6 == 0", true),
        ("true == (key == 'k-7')", true),
    ] {
        assert_eq!(eval(text, &order), Some(expected), "{text}");
    }
}

#[test]
fn evaluation_failure_is_distinct_from_rejection() {
    let order = message("", &[("price", "cheap"), ("price", "cheaper")]);
    assert_eq!(eval("int(properties.price) > 11", &order), None);
    assert_eq!(eval("1 / size(key) == 1", &order), None);
    assert_eq!(
        eval("9223372036854775807 + size(properties.price) > 0", &order),
        None
    );
    // One operand can decide the result even if the other fails.
    assert_eq!(
        eval("int(properties.price) > 11 && key == 'a'", &order),
        Some(false)
    );
    assert_eq!(
        eval("int(properties.price) > 11 || key == ''", &order),
        Some(true)
    );
    // A failing filter does not prevent another filter from rejecting.
    let filters = [filter("int(properties.price) > 11"), filter("key == 'a'")];
    let result = evaluate(filters.iter(), &order, None);
    assert_eq!((result.rejected, result.failed), (1, 0));
    // The last of two properties with the same name wins.
    assert_eq!(eval("properties.price == 'cheaper'", &order), Some(true));
}

#[test]
fn parse_errors_report_their_position() {
    for (text, at, part) in [
        ("properties.a ==", 16, "<EOF>"),
        ("a b", 3, "'b'"),
        (
            "key == 'a' &&\n  keys == 'b'",
            17,
            "unknown identifier 'keys'",
        ),
        ("properties.price > 5", 20, "int(...)"),
        ("key", 1, "expected a boolean, found a string"),
        ("properties == 'a'", 1, "properties.NAME"),
        ("[1, 2].all(x, x > 0)", 0, "loops are not supported"),
        ("key.matches('(')", 13, "unclosed group"),
        ("key.matches('a{1000}{1000}')", 13, "size"),
        ("key == 'a' ? true : false", 12, "'?:' is not supported"),
        ("key in 'abc'", 8, "expected a list"),
        ("key.lower() == 'a'", 0, "'lower' is not supported"),
        ("properties[key] == 'a'", 12, "must be a string literal"),
        ("key.a == 'b'", 0, "only 'properties' has fields"),
        ("1u == 1u", 1, "only string, integer"),
        ("", 1, "<EOF>"),
    ] {
        let error = Filter::parse(text).unwrap_err();
        let FilterError::Invalid { at: found, .. } = &error else {
            panic!("{text}: {error}");
        };
        assert!(error.to_string().contains(part), "{text}: {error}");
        assert!(at == 0 || *found == at, "{text}: {error}");
    }
    let long = format!("key == '{}'", "a".repeat(1024));
    assert_eq!(Filter::parse(&long), Err(FilterError::TooLong(1033)));
}

#[test]
fn batch_messages_are_evaluated_individually() {
    let eu = filter("properties.region == 'eu'");
    let regions = ["eu", "us", "eu", "us"];
    let plain = batch("region", &regions, |_, payload| payload);
    let compressed = batch("region", &regions, |metadata, payload| {
        metadata.compression = Some(CompressionType::Lz4 as i32);
        lz4_flex::block::compress(&payload).into()
    });
    for entry in [plain, compressed] {
        let result = evaluate([&eu].into_iter(), &entry, None);
        assert_eq!(
            (result.evaluated, result.rejected, result.failed),
            (4, 2, 0)
        );
        assert_eq!(result.remaining, Some(AckSet::from_wire(&[0b0101])));
        // The first is acknowledged already.
        let wanted = AckSet::from_wire(&[0b1110]);
        let result = evaluate([&eu].into_iter(), &entry, Some(&wanted));
        assert_eq!((result.evaluated, result.rejected), (3, 2));
        assert_eq!(result.remaining, Some(AckSet::from_wire(&[0b0100])));
        // All messages rejected, then all accepted.
        let none = evaluate(
            [&eu, &filter("properties.region == 'us'")].into_iter(),
            &entry,
            None,
        );
        assert_eq!(
            (none.rejected, none.remaining),
            (4, Some(AckSet::default()))
        );
        let all = evaluate(
            [&filter("has(properties.region)")].into_iter(),
            &entry,
            None,
        );
        assert_eq!((all.rejected, all.remaining), (0, None));
    }
}

#[test]
fn unreadable_batch_is_accepted() {
    let us = filter("properties.region == 'us'");
    let encrypted = batch("region", &["eu", "eu"], |metadata, payload| {
        metadata.encryption_keys = vec![hulse_pulsar_wire::proto::EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some(Bytes::from_static(b"v")),
            metadata: Vec::new(),
        }];
        payload
    });
    let damaged = batch("region", &["eu", "eu"], |_, payload| payload.slice(..20));
    let oversized = batch("region", &["eu", "eu"], |metadata, payload| {
        metadata.num_messages_in_batch = Some(i32::MAX);
        payload
    });
    let unknown = batch("region", &["eu", "eu"], |metadata, payload| {
        metadata.compression = Some(77);
        payload
    });
    for entry in [encrypted, damaged, oversized, unknown] {
        let result = evaluate([&us].into_iter(), &entry, None);
        assert!(result.evaluated >= 2 && result.failed == result.evaluated);
        assert_eq!((result.rejected, result.remaining), (0, None));
    }
}

#[test]
fn markers_and_malformed_entries_are_skipped() {
    let none = filter("false");
    let marker = MessageMetadata {
        marker_type: Some(1),
        ..metadata()
    };
    for entry in [encode_entry(&marker, b""), Bytes::from_static(b"rubbish")] {
        assert_eq!(
            evaluate([&none].into_iter(), &entry, None),
            FilterResult::default()
        );
    }
}

#[test]
fn filter_serializes_as_its_text() {
    let eu = filter("properties.region == 'eu'");
    let bytes = postcard::to_vec(&eu).unwrap();
    assert_eq!(postcard::from_bytes::<Filter>(&bytes), Ok(eu));
    let wrong = postcard::to_vec("properties.").unwrap();
    assert!(postcard::from_bytes::<Filter>(&wrong).is_err());
}

/// The most expensive known inputs: long strings and many messages.
#[test]
fn the_work_for_an_entry_is_bounded() {
    let long = "a".repeat(2 << 20);
    let entry = message(&long, &[("a", &long)]);
    assert_eq!(
        eval("key.contains('b') || properties.a.contains('b')", &entry),
        None
    );
    let many: Vec<&str> = vec!["x"; 200_000];
    let entry = batch("region", &many, |metadata, payload| {
        metadata.uncompressed_size = Some(0);
        payload
    });
    let parts = vec!["properties.region == 'y'"; 30].join(" || ");
    let result = evaluate([&filter(&parts)].into_iter(), &entry, None);
    assert_eq!(result.evaluated, 200_000);
    assert!(result.rejected > 0 && result.failed > 0, "{result:?}");
}

#[test]
fn regex_matching_respects_work_budget() {
    // Each character makes a new state, as large as the pattern.
    let expensive = "key.matches('(a|b)*a(a|b){900}c')";
    let long = "a".repeat(1000);
    let result = evaluate([&filter(expensive)].into_iter(), &message(&long, &[]), None);
    assert_eq!((result.evaluated, result.failed), (1, 1));
    assert_eq!(eval(expensive, &message("aabba", &[])), Some(false));
    // Also too many DFA states, but small enough for the PikeVM fallback.
    let mut bits = 1u32;
    let noise = std::iter::repeat_with(|| {
        bits = bits.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        if bits >> 31 == 0 { 'a' } else { 'b' }
    });
    let noise: String = noise.take(1000).collect();
    for (end, expected) in [("abbbbbbbbbbbbb", true), ("bbbbbbbbbbbbbb", false)] {
        let entry = message(&(noise.clone() + end), &[]);
        let outcome = eval("key.matches('(a|b)*a(a|b){13}$')", &entry);
        assert_eq!(outcome, Some(expected), "{end}");
    }
    // Non-ASCII word boundaries.
    let word = |text| eval(r"key.matches('\\bκλειδί\\b')", &message(text, &[]));
    assert_eq!(word("το κλειδί μου"), Some(true));
    assert_eq!(word("το κλειδίμου"), Some(false));
}

#[test]
fn regex_result_does_not_depend_on_earlier_inputs() {
    // Each input needs new DFA states, and the PikeVM would exceed the budget for all of them.
    let pattern = filter("key.matches('(a|b)*a(a|b){200}c')");
    for text in 0..100u64 {
        let noise = format!("{:064b}", text.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let noise = noise.replace('0', "a").replace('1', "b");
        let entry = message(&("x".repeat(900) + &noise), &[]);
        let result = evaluate([&pattern].into_iter(), &entry, None);
        assert_eq!((result.failed, result.rejected), (0, 1), "{noise}");
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    // The stack of a broker's thread is half a megabyte.
    let thread = std::thread::Builder::new().stack_size(256 * 1024);
    let thread = thread.spawn(|| {
        let within = |times: usize, open: &str, close: &str| {
            format!("{}true{}", open.repeat(times), close.repeat(times))
        };
        assert!(Filter::parse(&within(80, "(", ")")).is_ok());
        for (open, close) in [("(", ")"), ("!(", ")"), ("[", "]"), ("true?", ":true")] {
            let times = (TEXT_BYTES_MAX - 5) / (open.len() + close.len());
            let text = within(times, open, close);
            assert!(Filter::parse(&text).is_err(), "{text}");
        }
        let sum = format!("1{} == 1", "+1".repeat(500));
        let error = Filter::parse(&sum).unwrap_err().to_string();
        assert!(error.contains("nested more than 64 levels"), "{error}");
        let choices = vec!["key == 'a'"; 60].join(" || ");
        assert!(Filter::parse(&choices).is_ok());
    });
    thread.unwrap().join().unwrap();
}

/// Unicode has many digits, and each kind of key needs states of its own.
#[test]
fn ordinary_regex_evaluates_whole_batch_within_budget() {
    let text = r"key.matches('^(order|invoice|payment|refund|shipment)-\\d+$') && properties.region == 'eu'";
    let kinds = ["order", "invoice", "payment", "refund", "shipment"];
    let mut batch = BatchBuilder::new();
    for number in 0..500 {
        let metadata = SingleMessageMetadata {
            properties: pairs(&[("region", "us")]),
            partition_key: Some(format!("{}-{number}", kinds[number % 5])),
            ..Default::default()
        };
        batch.push(metadata, b"payload");
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(500),
        uncompressed_size: Some(batch.size_bytes() as u32),
        ..metadata()
    };
    let entry = encode_entry(&metadata, &batch.finish());
    let result = evaluate([&filter(text)].into_iter(), &entry, None);
    assert_eq!((result.failed, result.rejected), (0, 500));
}

/// Go and C++ clients send arbitrary bytes as keys.
#[test]
fn non_utf8_key_does_not_affect_property_filters() {
    let mut entry = message("k", &[("region", "us")]).to_vec();
    let key = entry.windows(3).position(|three| three == b"\x32\x01k");
    entry[key.unwrap() + 2] = 0xff;
    let entry = Bytes::from(entry);
    assert_eq!(eval("properties.region == 'eu'", &entry), Some(false));
    assert_eq!(eval("key == ''", &entry), Some(true));
}
