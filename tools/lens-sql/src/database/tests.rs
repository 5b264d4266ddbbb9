use crate::{Database, SqlError, Value, live, recorded, tables_read};
use std::ops::ControlFlow;

/// Each row as its values with `|` between them.
pub fn rows(database: Database, query: &str) -> Result<Vec<String>, SqlError> {
    let mut rows = Vec::new();
    database.query(query, &mut |_, row| {
        let cells = row.into_iter().map(|value| match value {
            Value::Null => String::new(),
            Value::Integer(number) => number.to_string(),
            Value::Text(text) => text,
            other => format!("{other:?}"),
        });
        rows.push(cells.collect::<Vec<_>>().join("|"));
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}

fn empty() -> Database {
    Database::new(recorded::TABLES, u64::MAX).unwrap()
}

#[test]
fn no_query_writes_or_attaches() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("out.db").display().to_string();
    for query in [
        "DELETE FROM frames",
        "INSERT INTO permits (line) VALUES (1) RETURNING line",
        "WITH one AS (SELECT 1) UPDATE frames SET line = 1",
        "DROP TABLE frames",
        "CREATE TEMP TABLE more (a)",
        "PRAGMA query_only = off",
        "PRAGMA temp_store",
        "BEGIN",
        "VACUUM",
        "",
        "SELECT 1; SELECT 2",
        &format!("ATTACH '{file}' AS other"),
        &format!("SELECT 1; ATTACH '{file}' AS other"),
        &format!("VACUUM INTO '{file}'"),
    ] {
        let outcome = rows(empty(), query);
        assert!(
            matches!(outcome, Err(SqlError::NotReadOnly)),
            "{query}: {outcome:?}"
        );
    }
    assert!(rows(empty(), &format!("SELECT load_extension('{file}')")).is_err());
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn reading_queries_of_every_form_work() {
    for (query, expected) in [
        ("SELECT sum(value) FROM json_each('[1,2]'); -- three", "3"),
        (
            "SELECT name FROM pragma_table_info('permits') LIMIT 1",
            "line",
        ),
        (
            "SELECT name FROM sqlite_schema ORDER BY name LIMIT 1",
            "frames",
        ),
        (
            "WITH n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n WHERE i < 3) SELECT sum(i) FROM n",
            "6",
        ),
        ("SELECT CAST(x'ff' AS TEXT)", "Blob([255])"),
    ] {
        assert_eq!(rows(empty(), query).unwrap(), [expected], "{query}");
    }
}

#[test]
fn a_query_loads_exactly_the_tables_that_it_reads() {
    let names = |query| {
        let tables = tables_read(live::TABLES, query).map_err(|error| error.to_string());
        tables.map(|tables| tables.iter().map(|table| table.name).collect::<Vec<_>>())
    };
    assert_eq!(names("SELECT 'messages'"), Ok(vec![]));
    let join = "SELECT count(*) FROM messages JOIN consumers USING (topic)";
    assert_eq!(names(join), Ok(vec!["messages", "consumers"]));
    let error = names("SELECT * FROM frames").unwrap_err();
    assert!(
        error.contains("the tables are messages, subscription_cursor"),
        "{error}"
    );
}

#[test]
fn repeated_column_names_are_numbered() {
    let names = empty().query(
        "SELECT 1 a, 2 a, 3 a",
        &mut |_, _| ControlFlow::Continue(()),
    );
    assert_eq!(names.unwrap(), ["a", "a:1", "a:2"]);
}

#[test]
fn an_export_is_a_database_and_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("out.db");
    empty().export(&file).unwrap();
    let exported = rusqlite::Connection::open(&file).unwrap();
    assert!(exported.table_exists(None::<&str>, "permits").unwrap());
    std::fs::write(&file, "precious").unwrap();
    assert!(matches!(empty().export(&file), Err(SqlError::Export(..))));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "precious");
}

#[test]
fn a_query_has_a_memory_limit() {
    let database = Database::new(recorded::TABLES, 1 << 20).unwrap();
    let error = rows(database, "SELECT length(randomblob(300000000))").unwrap_err();
    assert!(error.to_string().contains("--max-size"), "{error}");
}
