//! Sends the commands of `commands.tsv`, each on a new connection.

use super::ALLOWED;
use super::credentials::{CALLERS, Caller};
use crate::protocol::parse_frame;
use bytes::BytesMut;
use hulse_pulsar_wire::frame::decode_frame;
use hulse_transcript::print_command;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A script's name starts with the command that it tries. `$C` is namespace `c`, and `$CALLER` the
/// caller's name. `PRODUCER` and `SUBSCRIBE` get the fields that are always the same.
#[rustfmt::skip]
const SCRIPTS: &[(&str, &[&str])] = &[
    ("CONNECT", &[]),
    ("PING", &["PING"]),
    ("PONG", &["PONG", "PING"]),
    ("PARTITIONED_METADATA", &[r#"PARTITIONED_METADATA topic="persistent://$C/t" request_id=1"#]),
    ("LOOKUP", &[r#"LOOKUP topic="persistent://$C/t" request_id=1"#]),
    ("PRODUCER", &[PRODUCER]),
    ("PRODUCER on a partition", &[r#"PRODUCER topic="persistent://$C/p-partition-0""#]),
    ("PRODUCER on a new topic", &[r#"PRODUCER topic="persistent://$C/new""#]),
    ("PRODUCER on a non-persistent topic", &[r#"PRODUCER topic="non-persistent://$C/t""#]),
    ("PRODUCER on a system topic", &[r#"PRODUCER topic="persistent://$C/__change_events""#]),
    ("PRODUCER with a wildcard grant", &[r#"PRODUCER topic="persistent://$C/wildcard""#]),
    ("PRODUCER with an initial subscription", &[r#"PRODUCER topic="persistent://$C/t" initial_subscription_name="i""#]),
    ("SEND", &[PRODUCER, "SEND producer_id=1 sequence_id=0 + 0e01624d0a43000000080a0170100018e8076d30"]),
    ("CLOSE_PRODUCER", &[PRODUCER, "CLOSE_PRODUCER producer_id=1 request_id=2"]),
    ("SUBSCRIBE", &[SUBSCRIBE]),
    ("SUBSCRIBE as a reader", &[r#"SUBSCRIBE topic="persistent://$C/t" subscription="r-$CALLER" durable=false"#]),
    ("SUBSCRIBE on a system topic", &[r#"SUBSCRIBE topic="persistent://$C/__change_events" subscription="s""#]),
    ("SUBSCRIBE to a reserved subscription", &[r#"SUBSCRIBE topic="persistent://$C/t" subscription="reserved""#]),
    ("SUBSCRIBE with the role as prefix", &[r#"SUBSCRIBE topic="persistent://$TENANT/prefix/t" subscription="consumer-1""#]),
    ("SUBSCRIBE without the role as prefix", &[r#"SUBSCRIBE topic="persistent://$TENANT/prefix/t" subscription="s""#]),
    ("FLOW", &[SUBSCRIBE, "FLOW consumer_id=1 messagePermits=1", "PING"]),
    ("ACK", &[SUBSCRIBE, "ACK consumer_id=1 ack_type=Individual request_id=2"]),
    ("REDELIVER_UNACKNOWLEDGED_MESSAGES", &[SUBSCRIBE, "REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1", "PING"]),
    ("CONSUMER_STATS", &[SUBSCRIBE, "CONSUMER_STATS consumer_id=1 request_id=2"]),
    ("GET_LAST_MESSAGE_ID", &[SUBSCRIBE, "GET_LAST_MESSAGE_ID consumer_id=1 request_id=2"]),
    ("CLOSE_CONSUMER", &[SUBSCRIBE, "CLOSE_CONSUMER consumer_id=1 request_id=2"]),
    ("SEEK", &[SUBSCRIBE, "SEEK consumer_id=1 request_id=2 message_publish_time=5"]),
    ("UNSUBSCRIBE", &[r#"SUBSCRIBE topic="persistent://$C/t" subscription="u-$CALLER""#, "UNSUBSCRIBE consumer_id=1 request_id=2"]),
    ("GET_TOPICS_OF_NAMESPACE", &[r#"GET_TOPICS_OF_NAMESPACE namespace="$C" request_id=1"#]),
    ("WATCH_TOPIC_LIST", &[WATCH]),
    ("WATCH_TOPIC_LIST_CLOSE", &[WATCH, "WATCH_TOPIC_LIST_CLOSE watcher_id=1 request_id=2"]),
    ("GET_OR_CREATE_SCHEMA", &[r#"GET_OR_CREATE_SCHEMA topic="persistent://$C/t" request_id=1 schema={name="s" schema_data="" type=String}"#]),
    ("GET_SCHEMA", &[r#"GET_SCHEMA topic="persistent://$C/t" request_id=1"#]),
];

const PRODUCER: &str = r#"PRODUCER topic="persistent://$C/t""#;
const SUBSCRIBE: &str = r#"SUBSCRIBE topic="persistent://$C/t" subscription="s-$CALLER""#;
const WATCH: &str =
    r#"WATCH_TOPIC_LIST namespace="$C" topics_pattern="$C/.*" watcher_id=1 request_id=1"#;

/// Commands that get no response.
const UNANSWERED: [&str; 3] = ["PONG", "FLOW", "REDELIVER_UNACKNOWLEDGED_MESSAGES"];

/// Commands of a broker that are not responses.
const NOTIFICATIONS: [&str; 5] = [
    "PING",
    "MESSAGE",
    "CLOSE_CONSUMER",
    "ACTIVE_CONSUMER_CHANGE",
    "WATCH_TOPIC_UPDATE",
];

/// The endings of the other commands that only brokers send. AUTH_RESPONSE is among them here: it
/// belongs to authentication.
const BROKER_COMMANDS: [&str; 8] = [
    "_RESPONSE",
    "SUCCESS",
    "ERROR",
    "_RECEIPT",
    "CONNECTED",
    "_CHALLENGE",
    "_MIGRATED",
    "_END_OF_TOPIC",
];

/// The brokers of the matrix refuse these to every role, because transactions are off. Their
/// permissions are tested in `server/admin/src/tests/cluster/authorization/transactions.rs`.
const COORDINATOR_COMMANDS: [&str; 5] = [
    "TC_CLIENT_CONNECT_REQUEST",
    "NEW_TXN",
    "ADD_PARTITION_TO_TXN",
    "ADD_SUBSCRIPTION_TO_TXN",
    "END_TXN",
];

/// Fails if a command that Hulse supports has no script.
pub(super) fn scripts(table: &str) -> io::Result<Vec<(&'static str, Vec<&'static str>)>> {
    for line in table.lines().skip(1) {
        if let [_, name, status, ..] = Vec::from_iter(line.split('\t'))[..]
            && status != "not yet"
            && !NOTIFICATIONS.contains(&name)
            // The reference lacks them; see `conversations/session/authorization.txt`.
            && !name.starts_with("SCALABLE_TOPIC_")
            && !COORDINATOR_COMMANDS.contains(&name)
            && !BROKER_COMMANDS.iter().any(|end| name.ends_with(end))
            && !SCRIPTS.iter().any(|(script, _)| *script == name)
        {
            return Err(io::Error::other(format!(
                "command {name} has no script in {}",
                file!()
            )));
        }
    }
    Ok(SCRIPTS
        .iter()
        .map(|(name, lines)| (*name, lines.to_vec()))
        .collect())
}

/// For each of `CALLERS`, the first error code in the responses, or `ALLOWED`.
pub(super) fn try_all(address: &str, tenant: &str, script: &[&str]) -> io::Result<Vec<String>> {
    let outcomes = CALLERS
        .iter()
        .map(|caller| try_one(address, tenant, *caller, script));
    outcomes.collect()
}

fn try_one(address: &str, tenant: &str, caller: Caller, script: &[&str]) -> io::Result<String> {
    let mut connect = r#"CONNECT client_version="matrix" protocol_version=21"#.to_owned();
    if let Some(token) = caller.token() {
        connect += &format!(r#" auth_method_name="token" auth_data="{token}""#);
    }
    if let Some(role) = caller.original_principal() {
        connect += &format!(r#" original_principal="{role}""#);
    }
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_nodelay(true)?;
    let mut buffer = BytesMut::new();
    for line in [connect.as_str()].iter().chain(script) {
        let fields = match name_of(line) {
            "PRODUCER" => " producer_id=1 request_id=1",
            "SUBSCRIBE" => " subType=Shared consumer_id=1 request_id=1",
            _ => "",
        };
        let line = format!("{line}{fields}").replace("$CALLER", caller.name());
        let line = line.replace("$C", "$TENANT/c").replace("$TENANT", tenant);
        socket.write_all(&parse_frame(&line)?)?;
        if UNANSWERED.contains(&name_of(&line)) {
            continue;
        }
        let response = read_response(&mut socket, &mut buffer)
            .map_err(|error| io::Error::other(format!("no response to {line}: {error}")))?;
        let mut fields = response
            .split(' ')
            .filter_map(|field| field.split_once('='));
        if let Some((_, code)) = fields.find(|(name, _)| matches!(*name, "error" | "error_code")) {
            return Ok(code.to_owned());
        }
    }
    Ok(ALLOWED.to_owned())
}

fn read_response(socket: &mut TcpStream, buffer: &mut BytesMut) -> io::Result<String> {
    let mut bytes = [0; 4096];
    loop {
        while let Some(frame) = decode_frame(buffer, 1 << 20).map_err(io::Error::other)? {
            let text = print_command(&frame.command);
            if !NOTIFICATIONS.contains(&name_of(&text)) {
                return Ok(text);
            }
        }
        match socket.read(&mut bytes)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => buffer.extend_from_slice(&bytes[..count]),
        }
    }
}

fn name_of(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}
