//! The rules and the loader, on a store that another broker writes to.

use super::{Access, AuthorizationService, AuthorizationSettings, Denial, Subscriptions};
use crate::metadata::test_store::TestStore;
use hulse_events::{DeadLetterRequest, StoredEntry};
use hulse_metadata_store::MetadataReply;
use hulse_model::{NamespaceName, Position, TopicName};
use hulse_session::{Action, AuthorizationProvider, Principal, Resource};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const TENANT: &str = "/admin/policies/t";
const NAMESPACE: &str = "/admin/policies/t/n";

const POLICIES: &str = r#"{"auth_policies": {
    "namespace_auth": {"writer": ["produce"], "reader": ["consume"], "owner": ["consume"],
        "proxy": ["produce"], "team.*": ["produce"], "*.ops": ["consume"], "fn": ["functions"]},
    "destination_auth": {"persistent://t/n/a": {"on-a": ["produce"], "a-*": ["consume"]},
        "persistent://t/n/b-partition-1": {"on-b1": ["produce"]}},
    "subscription_auth_roles": {"reserved": ["owner", "writer"], "open": []}}}"#;

struct Fixture {
    store: Arc<TestStore>,
    service: Arc<AuthorizationService>,
    rechecks: Arc<AtomicUsize>,
}

fn topic(local: &str) -> TopicName {
    TopicName::parse(&format!("t/n/{local}")).unwrap()
}

fn role(name: &str) -> Principal {
    Principal::Role(name.to_owned())
}

fn proxied(proxy: &str, original: &str) -> Principal {
    let (proxy, original) = (proxy.to_owned(), original.to_owned());
    Principal::Proxied { proxy, original }
}

impl Fixture {
    async fn start(allows_wildcards: bool) -> Fixture {
        let (store, metadata) = TestStore::start();
        store.write(TENANT, Some(r#"{"adminRoles": ["admin"]}"#));
        store.write("/admin/policies/u", Some(r#"{"adminRoles": ["foreign"]}"#));
        store.write(NAMESPACE, Some(POLICIES));
        let settings = AuthorizationSettings {
            is_enabled: true,
            superuser_roles: ["root".to_owned()].into(),
            proxy_roles: ["proxy".to_owned(), "proxy2".to_owned()].into(),
            allows_wildcards,
            ..AuthorizationSettings::default()
        };
        let rechecks = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&rechecks);
        let recheck = move || _ = count.fetch_add(1, Ordering::Relaxed);
        let service = AuthorizationService::start(&settings, &metadata, recheck);
        Fixture {
            service: service.await.unwrap(),
            store,
            rechecks,
        }
    }

    /// The roles that have an access, separated by spaces.
    fn allowed(&self, access: Access<'_>) -> String {
        let roles = "root admin foreign writer reader owner fn on-a on-b1 team.x x.ops a-x";
        let has_access = |name: &&str| self.service.check(&role(name), access).is_ok();
        Vec::from_iter(roles.split(' ').filter(has_access)).join(" ")
    }

    fn may_write(&self) -> Result<(), Denial> {
        self.service
            .check(&role("writer"), Access::Produce(&topic("a")))
    }

    /// Returns whether the sessions were told to check again since the last call.
    async fn settle(&self) -> bool {
        self.service.changes().settled().await;
        self.rechecks.swap(0, Ordering::Relaxed) > 0
    }
}

#[tokio::test]
async fn each_access_has_exactly_its_roles() {
    use Subscriptions::{All, One};
    let fixture = Fixture::start(false).await;
    let namespace = NamespaceName::parse("t/n").unwrap();
    let [a, a0, b, b0, b1] =
        ["a", "a-partition-0", "b", "b-partition-0", "b-partition-1"].map(topic);
    let [transient, elsewhere, missing] =
        ["non-persistent://t/n/a", "t/m/a", "v/n/a"].map(|name| TopicName::parse(name).unwrap());
    for (access, roles) in [
        (Access::Superuser, "root"),
        (Access::TenantAdmin("t"), "root admin"),
        (Access::TenantAdmin("v"), "root"),
        (
            Access::ListTopics(&namespace),
            "root admin writer reader owner",
        ),
        (Access::Lookup(&a), "root admin writer reader owner on-a"),
        (Access::Produce(&a), "root admin writer on-a"),
        (Access::Produce(&a0), "root admin writer on-a"),
        (Access::Produce(&b), "root admin writer"),
        (Access::Produce(&b0), "root admin writer"),
        (Access::Produce(&b1), "root admin writer on-b1"),
        (Access::Produce(&transient), "root admin writer"),
        (Access::Produce(&elsewhere), "root admin"),
        (Access::Produce(&missing), "root"),
        (
            Access::Consume(&a, Subscriptions::None),
            "root admin reader owner",
        ),
        (Access::Consume(&a, One("s")), "root admin reader owner"),
        (Access::Consume(&a, One("open")), "root admin reader owner"),
        (Access::Consume(&a, One("reserved")), "root admin owner"),
        (Access::Consume(&a, All), "root admin owner"),
        (
            Access::ConsumeNamespace(&namespace, One("s")),
            "root admin reader owner",
        ),
        (
            Access::ConsumeNamespace(&namespace, One("reserved")),
            "root admin owner",
        ),
    ] {
        assert_eq!(fixture.allowed(access), roles, "{access:?}");
        assert!(
            fixture
                .service
                .check(&Principal::Anonymous, access)
                .is_err()
        );
    }
}

#[tokio::test]
async fn wildcards_match_either_end_of_a_role() {
    let fixture = Fixture::start(true).await;
    let (b, a0) = (topic("b"), topic("a-partition-0"));
    assert_eq!(
        fixture.allowed(Access::Produce(&b)),
        "root admin writer team.x"
    );
    let consumers = fixture.allowed(Access::Consume(&a0, Subscriptions::One("s")));
    assert_eq!(consumers, "root admin reader owner x.ops a-x");
}

#[tokio::test]
async fn prefix_mode_reserves_subscriptions_by_name() {
    let (fixture, a) = (Fixture::start(false).await, topic("a"));
    let policies = r#"{"subscription_auth_mode": "Prefix",
        "auth_policies": {"namespace_auth": {"reader": ["consume"], "owner": ["consume"]}}}"#;
    fixture.store.write(NAMESPACE, Some(policies));
    assert!(fixture.settle().await);
    for (used, roles) in [
        (Subscriptions::One("reader-1"), "root admin reader"),
        (Subscriptions::One(" "), "root admin"),
        (Subscriptions::All, "root admin"),
        (Subscriptions::None, "root admin reader owner"),
    ] {
        assert_eq!(fixture.allowed(Access::Consume(&a, used)), roles);
    }
}

#[tokio::test]
async fn markers_need_the_permission_to_consume_with_every_subscription() {
    let (fixture, a) = (Fixture::start(false).await, topic("a"));
    for (name, is_allowed) in [
        ("admin", true),
        ("owner", true),
        ("reader", false),
        ("writer", false),
    ] {
        let result =
            (fixture.service).authorize(&role(name), Action::WriteMarkers, Resource::Topic(&a));
        assert_eq!(result.is_ok(), is_allowed, "{name}");
    }
}

#[tokio::test]
async fn a_proxy_and_its_original_principal_both_need_the_permission() {
    let (fixture, a) = (Fixture::start(false).await, topic("a"));
    for (principal, may_connect, may_produce) in [
        (proxied("proxy", "writer"), true, true),
        (proxied("proxy", "reader"), true, false),
        (proxied("proxy2", "root"), true, false),
        (role("proxy"), false, false),
        (proxied("proxy", "proxy"), false, false),
        (proxied("writer", "root"), false, false),
        (proxied("root", "writer"), false, false),
        (proxied("writer", "writer"), false, true),
        (Principal::Anonymous, false, false),
    ] {
        let connect = fixture
            .service
            .authorize(&principal, Action::Connect, Resource::Broker);
        let produce = fixture.service.check(&principal, Access::Produce(&a));
        assert_eq!(
            (connect.is_ok(), produce.is_ok()),
            (may_connect, may_produce),
            "{principal}"
        );
    }
}

#[tokio::test]
async fn sessions_are_checked_again_only_if_permissions_have_changed() {
    let fixture = Fixture::start(false).await;
    fixture.store.write(NAMESPACE, Some(POLICIES));
    fixture.store.write("/admin/policies/t/new", Some("{}"));
    assert!(!fixture.settle().await);
    fixture.store.write(TENANT, Some(r#"{"adminRoles": []}"#));
    assert!(fixture.settle().await);
    assert_eq!(fixture.allowed(Access::TenantAdmin("t")), "root");
    fixture.store.write(NAMESPACE, None);
    assert!(fixture.settle().await);
    assert!(matches!(fixture.may_write(), Err(Denial::Forbidden(_))));
}

#[tokio::test(start_paused = true)]
async fn unreadable_permissions_deny_until_they_are_read() {
    let fixture = Fixture::start(false).await;
    for path in [NAMESPACE, TENANT] {
        fixture.store.keys.fail_paths(&[path]);
        let path = path.to_owned();
        fixture.store.keys.notify(&MetadataReply::Changed { path });
        assert!(fixture.settle().await);
        assert!(matches!(fixture.may_write(), Err(Denial::Unavailable(_))));
        fixture.store.keys.fail_paths(&[]);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(fixture.may_write(), Ok(()));
    }
    for damaged in ["{", r#"{"subscription_auth_mode": "Suffix"}"#] {
        fixture.store.write(NAMESPACE, Some(damaged));
        fixture.settle().await;
        assert!(matches!(fixture.may_write(), Err(Denial::Unavailable(_))));
        assert_eq!(fixture.allowed(Access::Produce(&topic("a"))), "root admin");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_session_denies_until_everything_is_read_again() {
    let (fixture, a) = (Fixture::start(false).await, topic("a"));
    fixture.store.keys.notify(&MetadataReply::SessionLost);
    assert!(fixture.settle().await);
    assert_eq!(fixture.allowed(Access::Produce(&a)), "root");
    fixture.store.write_unnoticed(NAMESPACE, None);
    fixture.store.keys.fail_paths(&["/admin/policies"]);
    fixture
        .store
        .keys
        .notify(&MetadataReply::SessionEstablished);
    fixture.settle().await;
    assert_eq!(fixture.allowed(Access::Produce(&a)), "root");
    fixture.store.keys.fail_paths(&[]);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(fixture.allowed(Access::Produce(&a)), "root admin");
}

#[tokio::test]
async fn dead_letters_need_the_permissions_of_the_role_that_set_the_policy() {
    let fixture = Fixture::start(false).await;
    let policies = r#"{"auth_policies": {
        "namespace_auth": {"writer": ["produce"], "reader": ["consume"]},
        "destination_auth": {"persistent://t/n/a": {"writer": ["consume"]}}}}"#;
    fixture.store.write(NAMESPACE, Some(policies));
    fixture.settle().await;
    for (role, target, initial_subscription, is_allowed) in [
        (Some("writer"), "t/n/b", None, true),
        (Some("writer"), "t/n/b", Some("s"), false),
        (Some("reader"), "t/n/b", None, false),
        (Some("admin"), "t/n/b", Some("s"), true),
        (Some("admin"), "u/n/b", None, false),
        // It may produce to the target, but no longer consume from the source.
        (Some("foreign"), "u/n/b", None, false),
        (None, "t/m/b", Some("s"), true),
        (None, "u/n/b", None, false),
    ] {
        let request = DeadLetterRequest {
            follows: false,
            attempts: 1,
            last_consumer: None,
            message_size_max: 0,
            op_id: 1,
            target: TopicName::parse(target).unwrap(),
            subscription: "s".to_owned(),
            is_redrive: false,
            initial_subscription: initial_subscription.map(str::to_owned),
            role: role.map(str::to_owned),
            entry: StoredEntry {
                position: Position::new(1, 0),
                body: bytes::Bytes::new(),
            },
            remaining: None,
            chunk: None,
        };
        let result = fixture.service.authorize_dead_letter(&topic("a"), &request);
        assert_eq!(result.is_ok(), is_allowed, "{role:?} {target}");
    }
}
