//! The stores against real ZooKeeper and etcd servers.

mod apache;
mod batches;
mod ephemerals;
mod etcd_passwords;
mod etcd_quota;
mod etcd_values;
mod identity;
mod requests;
mod routing;
mod sessions;
mod support;
mod tls;

/// Runs each function with each kind of server.
macro_rules! on_both_servers {
    ($($module:ident::$test:ident,)*) => {
        mod zookeeper {
            $(#[test]
            #[ignore = "needs ZooKeeper"]
            fn $test() {
                crate::servers::$module::$test(hulse_test_servers::MetadataKind::ZooKeeper);
            })*
        }
        mod etcd {
            $(#[test]
            #[ignore = "needs etcd"]
            fn $test() {
                crate::servers::$module::$test(hulse_test_servers::MetadataKind::Etcd);
            })*
        }
    };
}

on_both_servers! {
    requests::passes_the_store_suite,
    requests::random_requests_match_the_reference_model,
    requests::one_of_many_clients_gets_an_exclusive_child,
    requests::keys_that_exclude_each_other_are_never_both_created,
    requests::batches_that_share_a_path_complete_in_order,
    requests::an_own_change_is_reported_before_its_reply,
    requests::an_oversized_value_is_rejected_without_a_disconnect,
    requests::a_listing_of_several_pages_is_complete,
    batches::concurrent_changes_keep_their_own_conditions,
    batches::concurrent_changes_that_exclude_each_other_do_not_both_succeed,
    batches::concurrent_sequential_keys_are_numbered_in_order,
    identity::every_address_of_a_name_is_tried,
    identity::a_server_of_another_store_is_refused_and_ends_no_session,
    sessions::closing_deletes_ephemeral_keys_at_once,
    sessions::a_restart_replaces_the_session,
    sessions::a_short_outage_keeps_the_session_and_the_watches,
    sessions::a_change_in_flight_at_a_disconnect_times_out,
    sessions::a_long_outage_loses_the_session_and_the_store_rejoins,
    sessions::the_session_moves_to_another_server,
    sessions::a_full_queue_rejects_new_batches,
    sessions::an_unreachable_server_is_named,
    routing::each_key_is_in_the_store_that_pulsar_uses,
    routing::a_topic_and_the_deletion_of_its_namespace_exclude_each_other,
    tls::both_sides_verify_each_other,
    apache::reads_the_keys_of_apaches_tool,
}
