//! The relay's SQL. Each text is sent as one simple query, which PostgreSQL runs to its end without
//! waiting for the node. It leaves no state in the session, so transaction poolers work.

use std::time::Duration;

use fanfare_core::limit::MAX_PAYLOAD;
use fanfare_core::outbox::{Disposal, MAX_BYTES, RowId};

/// The first half of the advisory lock's key. The second is the table's OID.
const LOCK_CLASS: i32 = i32::from_be_bytes(*b"fanf");
/// The columns of a message, each with the size above which it is invalid and is not fetched.
pub(super) const COLUMNS: [(&str, usize); 8] = [
    ("topic", 1 << 10),
    ("data", MAX_PAYLOAD),
    ("event", 1 << 10),
    ("tags", 32 << 10),
    ("ends", 1 << 10),
    ("set_name", 1 << 10),
    ("unset_name", 1 << 10),
    ("author", 1 << 10),
];
/// The columns that the tables of older releases lack. PostgreSQL looks a name up in the table first
/// and then in the enclosing query, so one statement reads both kinds of table.
const ABSENT_COLUMNS: &str = "SELECT NULL::text AS ends, NULL::text AS set_name, \
                              NULL::text AS unset_name, NULL::text AS author";
/// The maximum number of characters in `error`, which may quote the row.
const MAX_ERROR: usize = 500;

/// The tables are usually empty when they are analyzed, so the planner would scan a whole backlog.
const USE_INDEXES: &str = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;";
/// A crash of PostgreSQL must not undo the marks, or the commits and deletions before them.
pub(super) const DURABLE: &str = "SELECT set_config('synchronous_commit', 'on', true) \
                       WHERE current_setting('synchronous_commit') = 'off';";
/// Such a database can store invalid UTF-8, which would otherwise fail the query for all rows.
const RAW_TEXT: &str = "SELECT set_config('client_encoding', 'SQL_ASCII', true) \
                        WHERE current_setting('server_encoding') = 'SQL_ASCII';";

/// Ends the transaction that a failed [`take`] may have left open.
pub(super) const ROLLBACK: &str = "ROLLBACK";

/// Returns the first statements of a transaction.
///
/// A stricter isolation level would take its snapshot before the advisory lock. Without
/// `row_security`, a policy causes an error instead of hiding rows. The trigger of `owner.sql`
/// recognizes a relay by that setting, and compares its `identity` with the owner's.
pub(super) fn settings(timeout: Duration, schema: Option<&str>, identity: &str) -> String {
    let path = schema.map(|name| format!("SET LOCAL search_path = {};", literal(name)));
    format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {}; \
         SET LOCAL lock_timeout = '5s'; SET LOCAL jit = off; SET LOCAL row_security = off; \
         SET LOCAL fanfare.cluster = '{identity}'; {}",
        timeout.as_millis(),
        path.unwrap_or_default()
    )
}

/// Selects whether transactions are read-only, whether the role may mark entries, the key and the
/// number of the queue's first entry, and the number of its last.
pub(super) fn peek(settings: &str) -> String {
    format!(
        "{settings} {USE_INDEXES}
        SELECT current_setting('transaction_read_only'),
          has_column_privilege('fanfare_outbox_queue', 'taken', 'UPDATE'), q.key, q.seq,
          (SELECT max(seq) FROM fanfare_outbox_queue)
        FROM (SELECT) one
        LEFT JOIN (SELECT key, seq FROM fanfare_outbox_queue ORDER BY seq LIMIT 1) q ON true"
    )
}

/// Marks up to `limit` entries, and reads their rows.
pub(super) fn take(settings: &str, limit: usize) -> String {
    let bytes = size("data", MAX_PAYLOAD);
    let bytes = format!("coalesce((SELECT {bytes} FROM fanfare_outbox WHERE key = q.key), 0)");
    let (mark, select) = (mark(settings, limit, &bytes), select(settings));
    format!("{mark} {select} WHERE q.taken ORDER BY q.seq LIMIT {limit}")
}

/// Marks up to `limit` entries, and selects only their `seq` and `key`.
pub(super) fn take_unread(settings: &str, limit: usize) -> String {
    format!(
        "{} {settings} {USE_INDEXES}
        SELECT seq, key FROM fanfare_outbox_queue WHERE taken ORDER BY seq LIMIT {limit}",
        mark(settings, limit, "0")
    )
}

/// Reads the row of one entry, if that is still taken.
pub(super) fn read(settings: &str, RowId { seq, key }: RowId) -> String {
    let select = select(settings);
    format!("{select} WHERE q.taken AND q.seq = {seq} AND q.key = '{key:032x}'")
}

/// Returns a statement that makes other relays wait for the end of the transaction.
pub(super) fn lock() -> String {
    format!(
        "SELECT pg_advisory_xact_lock({LOCK_CLASS}, 'fanfare_outbox_queue'::regclass::oid::int);"
    )
}

/// Returns a transaction that marks the oldest entries, unless some still are. `bytes` is an
/// expression for the size of the entry `q`.
///
/// The recursion stops reading payloads at the byte limit. The lock is released before any rows
/// are sent, because a paused node would not read them.
fn mark(settings: &str, limit: usize, bytes: &str) -> String {
    let lock = lock();
    format!(
        "BEGIN; {settings} {USE_INDEXES} {DURABLE}
        {lock}
        WITH RECURSIVE batch (seq, number, bytes) AS (
            SELECT 0::bigint, 0, 0::bigint
            WHERE NOT EXISTS (SELECT FROM fanfare_outbox_queue WHERE taken)
          UNION ALL
            SELECT q.seq, number + 1, bytes + {bytes}
            FROM batch, LATERAL (
              SELECT seq, key FROM fanfare_outbox_queue WHERE seq > batch.seq ORDER BY seq LIMIT 1) q
            WHERE number < {limit} AND bytes < {MAX_BYTES})
        UPDATE fanfare_outbox_queue SET taken = true
        WHERE seq = ANY (ARRAY(SELECT seq FROM batch WHERE number = 1 OR bytes <= {MAX_BYTES}));
        COMMIT;"
    )
}

/// Selects `seq` and `key` of the entries `q`, whether the row exists, and for each of [`COLUMNS`]
/// whether it is null and its text. The caller adds the condition.
fn select(settings: &str) -> String {
    let columns = COLUMNS.map(|(name, max)| {
        let size = size(name, max);
        format!("{name} IS NULL, CASE WHEN {size} <= {max} THEN {name}::text END")
    });
    let columns = columns.join(", ");
    let names = COLUMNS.map(|(name, _)| name).join(", ");
    format!(
        "{settings} {USE_INDEXES} {RAW_TEXT}
        SELECT q.seq, q.key, o.key IS NOT NULL, {columns}
        FROM fanfare_outbox_queue q
        LEFT JOIN LATERAL (
          SELECT present.* FROM ({ABSENT_COLUMNS}) missing,
            LATERAL (SELECT key, {names} FROM fanfare_outbox WHERE key = q.key LIMIT 1) present) o ON true"
    )
}

/// Returns an expression for the length of a column. It does not read a value that is stored with
/// far more than `max` bytes.
fn size(name: &str, max: usize) -> String {
    format!(
        "CASE WHEN pg_column_size({name}) > 2 * {max} THEN pg_column_size({name}) \
         ELSE octet_length({name}::text) END"
    )
}

/// Applies the disposals. A row is changed only together with its entry in the queue, so a late
/// request does not affect a row that was inserted again.
pub(super) fn settle(settings: &str, rows: &[(RowId, Disposal)]) -> String {
    let mut sql = format!("{settings} {USE_INDEXES}");
    for group in rows.chunk_by(|(_, one), (_, next)| one == next) {
        let list = |text: fn(&RowId) -> String| {
            Vec::from_iter(group.iter().map(|(id, _)| text(id))).join(",")
        };
        let dequeue = format!(
            "DELETE FROM fanfare_outbox_queue WHERE seq = ANY ('{{{}}}') AND key = ANY ('{{{}}}')",
            list(|id| id.seq.to_string()),
            list(|id| format!("{:032x}", id.key)),
        );
        let and = |change: &str| {
            format!(
                "WITH done AS ({dequeue} RETURNING key) \
                 {change} WHERE key = ANY (ARRAY(SELECT key FROM done));"
            )
        };
        sql += &match &group[0].1 {
            Disposal::Published => and("DELETE FROM fanfare_outbox"),
            Disposal::Rejected(error) => {
                let error = literal(&printable(error));
                and(&format!("UPDATE fanfare_outbox SET error = {error}"))
            }
            Disposal::Missing => format!("{dequeue};"),
        };
    }
    sql
}

/// Selects the members of a `Census`, from one snapshot. Some ORMs write an empty `error`.
pub(super) fn count(settings: &str) -> String {
    format!(
        "{settings}
        SELECT total - failed, failed, (SELECT count(*) FROM fanfare_outbox_queue),
          EXISTS (SELECT FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid, unnest(proconfig) setting
            WHERE tgrelid = c.oid AND proname = 'fanfare_outbox_enqueue'
              AND prosrc LIKE '%INTO fanfare_outbox_queue%' AND starts_with(setting, 'search_path=')
              AND strpos(', ' || substr(setting, 13) || ',', ', ' || relnamespace::regnamespace || ',') = 0),
          NOT relrowsecurity AND EXISTS (SELECT FROM pg_roles r WHERE rolname = 'anon'
            AND has_schema_privilege(r.oid, relnamespace, 'USAGE')
            AND has_table_privilege(r.oid, c.oid, 'INSERT'))
        FROM pg_class c,
          (SELECT count(*) total, count(nullif(error, '')) failed FROM fanfare_outbox) counts
        WHERE c.oid = 'fanfare_outbox'::regclass"
    )
}

/// Escapes all but printable ASCII, which every server encoding can store.
fn printable(error: &str) -> String {
    let escape = |letter: char| match letter {
        ' '..='~' => letter.to_string(),
        _ => letter.escape_default().to_string(),
    };
    error.chars().take(MAX_ERROR).map(escape).collect()
}

/// Quotes a text. The form with `E` does not depend on `standard_conforming_strings`.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''"))
}

#[cfg(test)]
mod tests;
