use super::*;
use futures_util::FutureExt;

fn account(name: &str, may_use_reserve: bool) -> Account {
    Account {
        name: name.to_owned(),
        may_use_reserve,
    }
}

/// All grants of one unit that the account gets without waiting.
fn take_all(resource: &Arc<FairShare>, account: &Account) -> Vec<Grant> {
    std::iter::from_fn(|| resource.acquire(account, 1).now_or_never()?.ok()).collect()
}

#[tokio::test]
async fn each_account_gets_half_of_what_the_others_have_left() {
    let resource = FairShare::new(20, 4, "units");
    let names = ["a", "b", "c", "d", "e", "f"];
    let held = names.map(|name| take_all(&resource, &account(name, false)));
    assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1, 0]);
    assert_eq!(take_all(&resource, &account("admin", true)).len(), 2);
    drop(held);
    assert!(resource.usage().by_account.is_empty());
    assert_eq!(resource.usage().total, 0);
}

#[tokio::test]
async fn a_single_grant_can_grow_to_all_but_the_reserve() {
    let resource = FairShare::new(20, 4, "units");
    let mut grant = resource.empty_grant(&account("a", false));
    assert!(grant.resize(16).is_ok());
    assert!(grant.resize(17).is_err());
    assert_eq!(grant.amount, 16);
}

#[tokio::test(start_paused = true)]
async fn a_small_request_does_not_overtake_a_waiting_one_of_its_account() {
    let (resource, caller) = (FairShare::new(20, 0, "units"), account("a", false));
    let first = resource.acquire(&caller, 6).await.unwrap();
    let mut large = Box::pin(resource.acquire(&caller, 6));
    let mut small = Box::pin(resource.acquire(&caller, 1));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(small.as_mut().now_or_never().is_none());
    drop(first);
    assert_eq!(large.await.unwrap().amount, 6);
    assert_eq!(small.await.unwrap().amount, 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_too_long_is_told_what_it_lacks() {
    let (resource, caller) = (FairShare::new(1, 0, "units"), account("a", false));
    let _held = resource.acquire(&caller, 1).await.unwrap();
    let refusal = resource.acquire(&caller, 1).await.err().unwrap();
    assert_eq!(refusal.reason(), "the caller's share of units is used up");
}
