//! The database in memory: filling it, exporting it, and querying it read-only.

use crate::SqlError;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::Value;
use rusqlite::{Connection, Error, ErrorCode, Statement, ToSql};
use std::fs::File;
use std::ops::ControlFlow;
use std::path::Path;

const PAGE_BYTES: u64 = 4096;

/// With a query, SQLite may take this much memory beyond twice the tables' limit.
const QUERY_BYTES: u64 = 256 << 20;

/// A table's definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table {
    /// The name.
    pub name: &'static str,
    /// The columns, as in CREATE TABLE.
    pub(crate) columns: &'static str,
}

/// Checks the query, and returns those of `tables` that it reads.
///
/// # Errors
/// The query is invalid or not read-only.
pub fn tables_read(tables: &[Table], query: &str) -> Result<Vec<Table>, SqlError> {
    let check = |tables: &[Table]| {
        let connection = Database::new(tables, u64::MAX)?.into_read_only()?;
        prepare(&connection, query).map(drop)
    };
    check(tables).map_err(|error| match error {
        SqlError::Query(text) if text.starts_with("no such table") => {
            let names: Vec<&str> = tables.iter().map(|table| table.name).collect();
            SqlError::Query(format!("{text}; the tables are {}", names.join(", ")))
        }
        error => error,
    })?;
    // SQLite's authorizer does not report a table that is only joined with USING.
    let is_read = |table: &Table| {
        let others: Vec<Table> = tables.iter().copied().filter(|it| it != table).collect();
        check(&others).is_err()
    };
    Ok(tables.iter().copied().filter(is_read).collect())
}

/// Tables in memory.
pub struct Database {
    connection: Connection,
    max_bytes: u64,
}

impl Database {
    /// Creates empty tables that may grow to `max_bytes` in all.
    ///
    /// # Errors
    /// SQLite failed.
    pub fn new(tables: &[Table], max_bytes: u64) -> Result<Database, SqlError> {
        let connection = Connection::open_in_memory()?;
        // Large sorts would otherwise use temporary files.
        connection.pragma_update(None, "temp_store", "MEMORY")?;
        connection.pragma_update(None, "page_size", PAGE_BYTES.cast_signed())?;
        for Table { name, columns } in tables {
            connection.execute(&format!("CREATE TABLE {name} ({columns})"), [])?;
        }
        let pages = i32::try_from(max_bytes.div_ceil(PAGE_BYTES)).unwrap_or(i32::MAX);
        connection.pragma_update(None, "max_page_count", pages)?;
        Ok(Database {
            connection,
            max_bytes,
        })
    }

    pub(crate) fn writer(&self, table: Table) -> Result<TableWriter<'_>, SqlError> {
        let values = vec!["?"; table.columns.split(',').count()].join(",");
        let insert = format!("INSERT INTO {} VALUES ({values})", table.name);
        Ok(TableWriter {
            insert: self.connection.prepare(&insert)?,
            max_bytes: self.max_bytes,
        })
    }

    /// Writes the tables to a new file.
    ///
    /// # Errors
    /// The file exists or cannot be written.
    pub fn export(&self, path: &Path) -> Result<(), SqlError> {
        let failed = |reason: &dyn ToString| SqlError::Export(path.to_owned(), reason.to_string());
        // SQLite would take a relative `file:...` or `:memory:` for something else.
        let absolute = std::path::absolute(path).map_err(|error| failed(&error))?;
        let name = absolute
            .to_str()
            .ok_or_else(|| failed(&"the path is not UTF-8"))?;
        let file = File::create_new(path).map_err(|error| failed(&error))?;
        let written = self.connection.execute("VACUUM INTO ?", [name]);
        let written = written.map_err(|error| failed(&error));
        let written = written.and_then(|_| file.sync_all().map_err(|error| failed(&error)));
        if written.is_err() {
            // The write error is the one to report.
            let _ = std::fs::remove_file(path);
        }
        written
    }

    /// Runs a query, and passes the column names and each row to `on_row`. Returns the names.
    ///
    /// # Errors
    /// The query is invalid or not read-only, or it fails.
    pub fn query(
        self,
        query: &str,
        on_row: &mut impl FnMut(&[String], Vec<Value>) -> ControlFlow<()>,
    ) -> Result<Vec<String>, SqlError> {
        // The limit applies to the whole process.
        let heap_bytes = self.max_bytes.saturating_mul(2).saturating_add(QUERY_BYTES);
        let heap_bytes = i64::try_from(heap_bytes).unwrap_or(i64::MAX);
        (self.connection).pragma_update(None, "hard_heap_limit", heap_bytes)?;
        let connection = self.into_read_only()?;
        let mut statement = prepare(&connection, query)?;
        let names = distinct(statement.column_names());
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next().map_err(query_error)? {
            let values = (0..names.len()).map(|index| {
                // A CAST can make text that is not UTF-8.
                row.get(index)
                    .or_else(|error| match row.get_ref(index)?.as_bytes() {
                        Ok(bytes) => Ok(Value::Blob(bytes.to_vec())),
                        Err(_) => Err(error),
                    })
            });
            if on_row(&names, values.collect::<Result<_, Error>>()?).is_break() {
                break;
            }
        }
        Ok(names)
    }

    fn into_read_only(self) -> Result<Connection, SqlError> {
        let mut connection = self.connection;
        connection.pragma_update(None, "query_only", true)?;
        // VACUUM INTO attaches its file too.
        connection.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
        connection.authorizer(Some(authorize))?;
        Ok(connection)
    }
}

fn authorize(context: AuthContext<'_>) -> Authorization {
    let is_allowed = match context.action {
        AuthAction::Select | AuthAction::Read { .. } | AuthAction::Recursive => true,
        AuthAction::Function { function_name } => {
            !matches!(function_name, "load_extension" | "fts3_tokenizer")
        }
        AuthAction::Pragma { pragma_name, .. } => ["table_info", "table_xinfo", "table_list"]
            .iter()
            .any(|name| pragma_name.eq_ignore_ascii_case(name)),
        _ => false,
    };
    match is_allowed {
        true => Authorization::Allow,
        false => Authorization::Deny,
    }
}

fn prepare<'a>(connection: &'a Connection, query: &str) -> Result<Statement<'a>, SqlError> {
    let statement = connection.prepare(query).map_err(query_error)?;
    if !statement.readonly() || statement.column_count() == 0 {
        return Err(SqlError::NotReadOnly);
    }
    if statement.parameter_count() > 0 {
        return Err(SqlError::Query("a query cannot have parameters".to_owned()));
    }
    Ok(statement)
}

fn query_error(error: Error) -> SqlError {
    match error {
        Error::MultipleStatement | Error::Empty => SqlError::NotReadOnly,
        _ if error.sqlite_error_code() == Some(ErrorCode::AuthorizationForStatementDenied) => {
            SqlError::NotReadOnly
        }
        _ if error.sqlite_error_code() == Some(ErrorCode::OutOfMemory) => {
            SqlError::Query("it needs more memory than --max-size allows".to_owned())
        }
        Error::SqlInputError { msg, .. } => SqlError::Query(msg),
        error => SqlError::Query(error.to_string()),
    }
}

/// Numbers repeated names, as in `topic:1`, because they become the keys of a JSON object.
fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut all = Vec::new();
    for name in names {
        let numbered = (1..).map(|number: u32| format!("{name}:{number}"));
        let mut candidates = std::iter::once(name.to_owned()).chain(numbered);
        let free = candidates.find(|candidate| !all.contains(candidate));
        all.extend(free);
    }
    all
}

/// Appends rows to a table.
pub(crate) struct TableWriter<'a> {
    insert: Statement<'a>,
    max_bytes: u64,
}

impl TableWriter<'_> {
    pub fn push(&mut self, row: &[&dyn ToSql]) -> Result<(), SqlError> {
        match self.insert.execute(row) {
            Ok(_) => Ok(()),
            Err(error) if error.sqlite_error_code() == Some(ErrorCode::DiskFull) => {
                Err(SqlError::TooLarge(self.max_bytes))
            }
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
