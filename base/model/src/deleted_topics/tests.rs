use super::*;

#[test]
fn a_full_node_forgets_the_name_that_was_deleted_longest_ago() {
    let topic = |number| TopicName::parse(&format!("t{number}")).unwrap();
    let mut value = Vec::new();
    for number in (0..NAMES_PER_NODE_MAX).chain([0, NAMES_PER_NODE_MAX]) {
        value = add(&value, &topic(number));
    }
    let forgotten = (0..=NAMES_PER_NODE_MAX).filter(|number| !contains(&value, &topic(*number)));
    assert_eq!(Vec::from_iter(forgotten), [1]);
}
