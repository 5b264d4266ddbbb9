use super::compare::difference;
use super::ids::Ids;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_transcript::{node, parse_command, print_command};

fn command(text: &str) -> BaseCommand {
    parse_command(&node::parse(text).unwrap()).unwrap()
}

fn receipt(ledger: i64, entry: i64) -> String {
    format!(
        "SEND_RECEIPT producer_id=1 sequence_id=0 message_id={{ledgerId={ledger} entryId={entry}}}"
    )
}

#[test]
fn only_what_a_client_depends_on_is_compared() {
    let compare =
        |one: &str, other: &str| difference(&command(one), &command(other), &Ids::default());
    assert_eq!(compare(&receipt(1, 0), &receipt(9, 4)), None);
    let of_pulsar = receipt(9, 4) + " highest_sequence_id=-1";
    assert_eq!(compare(&receipt(1, 0), &of_pulsar), None);
    let duplicate = compare(&receipt(1, 0), &receipt(-1, -1));
    assert_eq!(duplicate.unwrap(), "SEND_RECEIPT differs in message_id");
    let busy = r#"ERROR request_id=1 error=ConsumerBusy message="one""#;
    assert_eq!(compare(busy, &busy.replace("one", "other")), None);
    let other_code = compare(busy, &busy.replace("Consumer", "Producer"));
    assert_eq!(other_code.unwrap(), "ERROR differs in error");
    let refused = compare("SUCCESS request_id=1", busy);
    assert_eq!(refused.unwrap(), "ERROR arrived instead of SUCCESS");
}

#[test]
fn an_unknown_id_is_never_acknowledged_or_sought() {
    let mut ids = Ids::default();
    ids.learn(&command(&receipt(1, 0)), &command(&receipt(9, 4)));
    let translated = |text: &str| {
        let mut command = command(text);
        ids.translate_request(&mut command)
            .then(|| print_command(&command))
    };
    let ack =
        |kind: &str, ids: &str| format!("ACK consumer_id=1 ack_type={kind} message_id=[{ids}]");
    let (known, unknown) = ("{ledgerId=1 entryId=0}", "{ledgerId=1 entryId=1}");
    let both = ack("Individual", &format!("{unknown} {known}"));
    assert_eq!(
        translated(&both),
        Some(ack("Individual", "{ledgerId=9 entryId=4}"))
    );
    let before = ack("Cumulative", "{ledgerId=1 entryId=-1}");
    assert_eq!(
        translated(&before),
        Some(ack("Cumulative", "{ledgerId=9 entryId=3}"))
    );
    assert_eq!(translated(&ack("Cumulative", unknown)), None);
    assert_eq!(translated(&format!("SEEK message_id={unknown}")), None);
    let earliest = "SEEK message_id={ledgerId=-1 entryId=-1}";
    assert_eq!(translated(earliest).unwrap(), earliest);
}
