use super::{AutoFailover, PolicyData};

fn policy(namespaces: &[&str], primary: &str, scope: Option<&str>) -> PolicyData {
    PolicyData {
        namespaces: namespaces.iter().map(|it| (*it).to_owned()).collect(),
        primary: vec![primary.to_owned()],
        secondary: Vec::new(),
        auto_failover_policy: AutoFailover {
            policy_type: String::new(),
            parameters: [].into(),
        },
        unload_scope: scope.map(str::to_owned),
    }
}

/// The cases are those of PIP-369.
#[test]
fn unload_scope_selects_the_namespaces() {
    let old = policy(&["a", "b"], "p", None);
    let unloaded = |primary: &str, scope: Option<&str>| {
        policy(&["b", "c"], primary, scope).patterns_to_unload(Some(&old))
    };
    assert_eq!(old.patterns_to_unload(None), ["a", "b"]);
    assert_eq!(unloaded("p", None), ["a", "c"]);
    assert_eq!(unloaded("q", Some("changed")), ["a", "b", "c"]);
    assert_eq!(unloaded("p", Some("all_matching")), ["a", "b", "c"]);
    assert!(unloaded("q", Some("none")).is_empty());
}
