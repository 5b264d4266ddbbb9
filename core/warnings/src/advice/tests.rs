use crate::{Code, Warning};

fn advice_for(version: &str) -> String {
    Warning::new(Code::IgnoredDelay)
        .client("c", version, "")
        .advice()
}

#[test]
fn a_client_gets_the_settings_of_its_own_languages() {
    let java = advice_for("Pulsar-Java-v4.0.8");
    assert!(java.ends_with("subscription. Java: `subscriptionType(SubscriptionType.Shared)`."));
    let wrapped = advice_for("Pulsar-CPP-v3.7.2");
    assert!(wrapped.contains("Python: ") && wrapped.contains("Node.js: "));
    assert!(!wrapped.contains("Java: ") && !wrapped.contains("Go: "));
}

#[test]
fn an_unknown_client_gets_all_settings() {
    // Both Java and C++ once announced only a number.
    for version in ["", "2.10.4"] {
        let advice = advice_for(version);
        assert!(advice.contains("Java: ") && advice.contains("Python: "));
    }
}
