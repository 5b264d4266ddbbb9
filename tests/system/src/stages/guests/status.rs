//! Compares the tables in `docs/reference/status` with a running broker.

use crate::support::admin::get;
use anyhow::{Context, Result, ensure};
use xtask::workspace::Workspace;

/// Checks that a running broker exports exactly the documented metrics and serves the documented
/// GET routes.
pub fn check_against_broker(workspace: &Workspace, http: &str) -> Result<()> {
    let metrics = get(http, "/metrics")?.1;
    let mut exported: Vec<&str> = metrics
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split(['{', ' ']).next())
        .map(|name| {
            let of_histogram = ["_bucket", "_sum", "_count"];
            let base = of_histogram.iter().find_map(|end| name.strip_suffix(end));
            base.filter(|base| base.ends_with("_seconds"))
                .unwrap_or(name)
        })
        .filter(|name| !name.is_empty())
        .collect();
    exported.sort_unstable();
    exported.dedup();
    let table = read(workspace, "metrics")?;
    let mut documented: Vec<&str> = working(&table).map(|row| row[0]).collect();
    documented.sort_unstable();
    let undocumented: Vec<_> = exported
        .iter()
        .filter(|name| !documented.contains(name))
        .collect();
    let may_be_missing = |name: &&&str| {
        let mut rows = working(&table).filter(|row| row[0] == **name);
        rows.any(|row| {
            row.get(2)
                .is_some_and(|note| note.starts_with("only where "))
        })
    };
    let missing: Vec<_> = documented
        .iter()
        .filter(|name| !exported.contains(name) && !may_be_missing(name))
        .collect();
    ensure!(
        undocumented.is_empty() && missing.is_empty(),
        "docs/reference/status/metrics.tsv: exported but not documented: {undocumented:?}; documented but \
         not exported: {missing:?}"
    );
    let table = read(workspace, "routes")?;
    // A non-persistent topic without clients does not exist, and transactions are off.
    let is_checked = |row: &Vec<&str>| {
        row[0] == "GET"
            && row[2] == "works"
            && !row[1].starts_with("/admin/v3/transactions/")
            && !row[1].contains("/non-persistent/{tenant}/{namespace}/{topic}")
    };
    for row in working(&table).filter(is_checked) {
        let path = row[1]
            .replace("{tenant}", "public")
            .replace("{namespace}", "default")
            .replace("{cluster}", "standalone")
            .replace("{topic-domain}", "persistent")
            .replace("{topic}", "any")
            .replace("{bundle}", "0x00000000_0x40000000")
            .replace("{group}", "any?tenant=public")
            .replace("{version}", "0")
            .replace("{file}", "main.js")
            .replace(['{', '}'], "");
        let (status, body) = get(http, &path)?;
        // The topic has no schema and the cluster is not migrated, so these routes return 404.
        let has_none = row[1].starts_with("/admin/v2/schemas/") || row[1].ends_with("/migrate");
        // Nor are there isolation policies, failure domains or racks.
        let unset = [
            "/namespaceIsolationPolicies",
            "{domainName}",
            "{bookie}",
            "/bookieAffinity",
        ];
        let has_none = has_none || unset.iter().any(|part| row[1].contains(part));
        // The broker is standalone, and the topic has no subscription.
        let absent = [
            "/hulse/cluster",
            "/{subName}",
            "/{subName}/dead-letters",
            "/replicatedSubscriptionStatus",
        ];
        let has_none = has_none || absent.iter().any(|end| row[1].ends_with(end));
        let wanted = match row[1] {
            // The request is no handshake, and entry metadata is off.
            route if route.starts_with("/ws/") || route == "/hulse/connect" => 400,
            "/" => 307,
            route if route.starts_with("/hulse/test/") => 404,
            route if route.ends_with("/getMessageIdByIndex") => 412,
            route if has_none && !route.ends_with("/metadata") => 404,
            _ => 200,
        };
        ensure!(
            // 204 means the policy is not set.
            [wanted, 204].contains(&status) && !body.contains("is not served"),
            "docs/reference/status/routes.tsv says that {path} works; it returned {status}: {body}"
        );
    }
    Ok(())
}

fn read(workspace: &Workspace, file: &str) -> Result<String> {
    let path = workspace
        .root
        .join(format!("docs/reference/status/{file}.tsv"));
    std::fs::read_to_string(&path).with_context(|| format!("{} is missing", path.display()))
}

fn working(table: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = table
        .lines()
        .skip(1)
        .map(|line| line.split('\t').collect::<Vec<_>>());
    rows.filter(|row| {
        row.iter()
            .any(|column| ["works", "partly"].contains(column))
    })
}
