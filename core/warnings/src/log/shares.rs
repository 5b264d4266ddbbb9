//! Divides a full log fairly: first among the tenants, and then among a tenant's codes.

use crate::Code;
use std::collections::BTreeMap;

/// The number of records of each tenant and code.
#[derive(Debug, Default)]
pub(super) struct Shares {
    tenants: BTreeMap<String, TenantShare>,
    total: usize,
}

#[derive(Debug, Default)]
struct TenantShare {
    codes: BTreeMap<Code, usize>,
    total: usize,
}

impl Shares {
    pub fn total(&self) -> usize {
        self.total
    }

    pub fn add(&mut self, tenant: &str, code: Code) {
        let share = self.tenants.entry(tenant.to_owned()).or_default();
        *share.codes.entry(code).or_default() += 1;
        share.total += 1;
        self.total += 1;
    }

    pub fn remove(&mut self, tenant: &str, code: Code) {
        let Some(share) = self.tenants.get_mut(tenant) else {
            return;
        };
        share.codes.entry(code).and_modify(|count| *count -= 1);
        share.total -= 1;
        self.total -= 1;
        if share.total == 0 {
            self.tenants.remove(tenant);
        }
    }

    /// The tenant and code that lose a record to a new one of these. `None` if these have their share.
    pub fn must_yield_to(&self, tenant: &str, code: Code) -> Option<(&str, Code)> {
        let (name, largest) = self.tenants.iter().max_by_key(|(_, share)| share.total)?;
        match self.tenants.get_key_value(tenant) {
            Some((own_name, own)) if !is_fairer(largest.total, own.total) => {
                let (commonest, most) = own.commonest_code()?;
                let count = own.codes.get(&code).copied().unwrap_or(0);
                is_fairer(most, count).then_some((own_name, commonest))
            }
            _ => Some((name, largest.commonest_code()?.0)),
        }
    }
}

impl TenantShare {
    fn commonest_code(&self) -> Option<(Code, usize)> {
        let (code, count) = self.codes.iter().max_by_key(|(_, count)| **count)?;
        Some((*code, *count))
    }
}

/// Whether moving one record makes two counts more even. Otherwise they would only trade places.
fn is_fairer(from: usize, to: usize) -> bool {
    from > to + 1
}
