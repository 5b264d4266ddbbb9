use super::*;
use prost_types::FileDescriptorProto;

#[test]
fn the_file_of_a_nested_message_is_found() {
    let message = |name: &str, nested_type| DescriptorProto {
        name: Some(name.to_owned()),
        nested_type,
        ..DescriptorProto::default()
    };
    let file = |name: &str, message| FileDescriptorProto {
        name: Some(name.to_owned()),
        package: Some("shop".to_owned()),
        message_type: vec![message],
        ..FileDescriptorProto::default()
    };
    let file = vec![
        file("line.proto", message("Line", vec![])),
        file(
            "order.proto",
            message("Order", vec![message("Line", vec![])]),
        ),
    ];
    let set = FileDescriptorSet { file }.encode_to_vec();
    let schema = Protobuf::<()>::new(&set, "shop.Order.Line").unwrap();
    let json: serde_json::Value = serde_json::from_slice(schema.info.definition()).unwrap();
    assert_eq!(json["rootFileDescriptorName"], "order.proto");
    assert!(Protobuf::<()>::new(&set, "Order").is_err());
    assert!(Protobuf::<()>::new(b"\xff", "shop.Order").is_err());
}
