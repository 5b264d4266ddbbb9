use crate::address_rewrite::{AddressRewriter, host_and_port};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    BaseCommand, CommandCloseConsumer, CommandConnect, CommandLookupTopicResponse,
};
use hulse_transcript::print_command;

fn rewriter() -> AddressRewriter {
    AddressRewriter::new("pulsar://proxy:1".to_owned(), "b0:6650".to_owned())
}

fn connect_to(broker: Option<&str>) -> CommandConnect {
    CommandConnect {
        proxy_to_broker_url: broker.map(str::to_owned),
        ..CommandConnect::default()
    }
}

fn lookup(proxied: Option<bool>) -> BaseCommand {
    BaseCommand::new(Cmd::LookupTopicResponse(CommandLookupTopicResponse {
        broker_service_url: Some("pulsar://b1:6650".to_owned()),
        proxy_through_service_url: proxied,
        ..CommandLookupTopicResponse::default()
    }))
}

#[test]
fn lookup_response_routes_the_client_through_the_proxy() {
    let rewriter = rewriter();
    let mut response = lookup(None);
    assert!(rewriter.rewrite_broker_command(&mut response, "Pulsar-Java-v4.0.13"));
    assert_eq!(
        print_command(&response),
        r#"LOOKUP_RESPONSE brokerServiceUrl="pulsar://b1:6650" proxy_through_service_url=true"#
    );
    let mut connect = connect_to(Some("b1:6650"));
    let (broker, changed) = rewriter.route_connect(&mut connect).unwrap();
    assert_eq!((broker.as_str(), changed), ("b1:6650", true));
    assert_eq!(connect.proxy_to_broker_url, None);
}

#[test]
fn proxy_flag_set_by_the_broker_is_preserved() {
    let rewriter = rewriter();
    assert!(!rewriter.rewrite_broker_command(&mut lookup(Some(true)), "Pulsar-CPP-v4"));
    let mut connect = connect_to(Some("b1:6650"));
    let (broker, changed) = rewriter.route_connect(&mut connect).unwrap();
    assert_eq!((broker.as_str(), changed), ("b1:6650", false));
    assert!(connect.proxy_to_broker_url.is_some());
}

#[test]
fn unadvertised_addresses_are_rejected() {
    let rewriter = rewriter();
    let route = |broker| {
        rewriter
            .route_connect(&mut connect_to(broker))
            .map(|(broker, _)| broker)
    };
    assert_eq!(route(None).unwrap(), "b0:6650");
    assert_eq!(route(Some("b0:6650")).unwrap(), "b0:6650");
    let error = route(Some("169.254.169.254:80")).unwrap_err().to_string();
    assert!(error.contains("169.254.169.254:80"), "{error}");
}

#[test]
fn a_client_without_the_flag_is_given_the_proxys_url() {
    let rewriter = rewriter();
    let mut response = lookup(Some(true));
    assert!(rewriter.rewrite_broker_command(&mut response, "Pulsar Flex Nodejs Client v0.0.0"));
    assert!(print_command(&response).contains(r#"brokerServiceUrl="pulsar://proxy:1""#));
}

#[test]
fn assigned_url_is_removed_from_close() {
    let rewriter = rewriter();
    let mut close = BaseCommand::new(Cmd::CloseConsumer(CommandCloseConsumer {
        consumer_id: Some(1),
        request_id: Some(u64::MAX),
        assigned_broker_service_url: Some("pulsar://b2:6650".to_owned()),
        ..CommandCloseConsumer::default()
    }));
    assert!(rewriter.rewrite_broker_command(&mut close, ""));
    assert_eq!(
        print_command(&close),
        "CLOSE_CONSUMER consumer_id=1 request_id=-1"
    );
}

#[test]
fn urls_are_cut_to_host_and_port() {
    assert_eq!(host_and_port("pulsar://h:1"), "h:1");
    assert_eq!(host_and_port("pulsar://[::1]:1/x"), "[::1]:1");
    assert_eq!(host_and_port("h:1"), "h:1");
}
