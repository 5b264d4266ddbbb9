use super::*;

fn rates(rate: u32, messages: &[u64]) -> ApiResult<Vec<u32>> {
    let rates = divide_rate(NonZeroU32::new(rate).unwrap(), messages)?;
    Ok(rates.into_iter().map(NonZeroU32::get).collect())
}

#[test]
fn a_rate_is_divided_by_the_messages_and_never_exceeded() {
    assert_eq!(rates(10, &[5]).unwrap(), [10]);
    assert_eq!(rates(102, &[300, 100]).unwrap(), [76, 26]);
    assert_eq!(rates(3, &[1_000_000, 1, 1]).unwrap(), [1, 1, 1]);
    assert_eq!(rates(5, &[0, 0]).unwrap(), [4, 1]);
    assert!(rates(1, &[]).unwrap().is_empty());
    let largest = rates(u32::MAX, &[u64::MAX, u64::MAX]).unwrap();
    assert_eq!(largest.iter().sum::<u32>(), u32::MAX);
}

#[test]
fn a_rate_below_the_number_of_partitions_is_refused() {
    let error = rates(2, &[1, 1, 1]).unwrap_err();
    assert!(error.reason().contains("a rate of 3 or more"), "{error}");
}
