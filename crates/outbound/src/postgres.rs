//! The outbox tables in PostgreSQL (docs/outbox.md). Errors are texts for the operator, and never
//! contain the password.

mod connection;
mod owner;
mod rows;
mod sql;
mod tls;
mod url;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::limit::MAX_PAYLOAD;
use fanfare_core::outbox::{Census, Disposal, MAX_BYTES, Row, Settlement};
use fanfare_core::receipt::Refusal;
use fanfare_host::{Clock, Connector, TlsConnector, within};
use tokio_postgres::SimpleQueryRow;
use tokio_postgres::error::SqlState;

pub use self::owner::OWNER_SCHEMA;
pub use self::url::DatabaseUrl;
use crate::client::MAX_AGE;
use connection::{Connection, explain};

/// The statements that create the tables.
pub const SCHEMA: &str = concat!(
    include_str!("postgres/schema.sql"),
    "\n",
    include_str!("postgres/owner.sql")
);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// PostgreSQL itself ends a statement after this time, so that abandoned ones do not pile up.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
/// How much longer than a statement's timeout the response may take.
const RESPONSE_MARGIN: Duration = Duration::from_secs(5);
/// The most rows that are read one by one, to find those that PostgreSQL cannot read.
const MAX_SINGLES: usize = MAX_BYTES / MAX_PAYLOAD;
const OTHER_TABLES: &str = "the tables differ from those of `fanfare outbox schema`";

/// A connection to the outbox. After an error, it must be replaced.
pub struct Database {
    connection: Connection,
    clock: Arc<dyn Clock>,
    opened: Duration,
    schema: Option<String>,
    identity: String,
}

/// The entries of a queue that is not empty.
pub struct Queue {
    /// The numbers of the first and the last.
    pub span: RangeInclusive<i64>,
    /// The key of the first.
    pub key: String,
}

impl Database {
    pub async fn connect(
        url: &DatabaseUrl,
        connector: &dyn Connector,
        tls: TlsConnector,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, String> {
        let opening = Box::pin(Connection::open(url, connector, tls));
        let opened = within(&*clock, CONNECT_TIMEOUT, opening).await;
        let connection = opened
            .unwrap_or_else(|| Err(format!("no response within {CONNECT_TIMEOUT:?}")))
            .map_err(|why| format!("cannot connect to PostgreSQL: {why}"))?;
        Ok(Self {
            connection,
            opened: clock.now(),
            clock,
            schema: url.schema.clone(),
            identity: String::new(),
        })
    }

    /// Returns the connection, or closes it if it has reached its maximum age.
    pub async fn unless_old(self) -> Option<Self> {
        if self.clock.now() < self.opened + MAX_AGE {
            return Some(self);
        }
        self.close().await;
        None
    }

    pub async fn close(self) {
        within(&*self.clock, CLOSE_TIMEOUT, self.connection.close()).await;
    }

    /// Looks at the queue without writing. It fails on a server on which [`Self::take`] would, so
    /// that this shows while there are no rows.
    pub async fn peek(&mut self) -> Result<Option<Queue>, String> {
        let found = self.query(sql::peek).await?;
        rows::queue(found.first().ok_or(OTHER_TABLES)?).map_err(str::to_owned)
    }

    /// Marks the oldest rows as taken unless some still are, and returns the first `limit` taken
    /// rows in order. It returns fewer if PostgreSQL cannot read one of them.
    pub async fn take(&mut self, mut limit: usize) -> Result<Vec<Row>, String> {
        loop {
            let take = |settings: &str| sql::take(settings, limit);
            match self.run(STATEMENT_TIMEOUT, take).await? {
                Ok(found) => return found.iter().map(decode).collect(),
                Err(error) if !may_be_caused_by_row(&error) => return Err(explain(&error)),
                Err(_) => self.query(|_| sql::ROLLBACK.to_owned()).await?,
            };
            if limit <= MAX_SINGLES {
                return self.take_singly(limit).await;
            }
            limit = MAX_SINGLES.max(limit / 8);
        }
    }

    /// Takes entries without reading their rows, so an error in reading one is that row's fault.
    async fn take_singly(&mut self, limit: usize) -> Result<Vec<Row>, String> {
        let take = |settings: &str| sql::take_unread(settings, limit);
        let mut taken = Vec::new();
        for entry in self.query(take).await? {
            let id = rows::id(&entry).ok_or(OTHER_TABLES)?;
            let read = |settings: &str| sql::read(settings, id);
            match self.run(STATEMENT_TIMEOUT, read).await? {
                Ok(found) => taken.extend(found.first().map(decode).transpose()?),
                Err(error) if may_be_caused_by_row(&error) => {
                    let why = format!("PostgreSQL cannot read the row: {}", explain(&error));
                    let columns = Some(Err(Refusal::new(Code::InvalidPayload, why)));
                    taken.push(Row { id, columns });
                }
                Err(error) => return Err(explain(&error)),
            }
        }
        Ok(taken)
    }

    /// Removes rows from the queue, and deletes them or records their errors. A published row that
    /// a constraint or a trigger keeps from being deleted gets an error instead.
    pub async fn settle(&mut self, settlement: &mut Settlement) -> Result<(), String> {
        let mut parts = vec![&mut settlement.rows[..]];
        while let Some(part) = parts.pop() {
            let settle = |settings: &str| sql::settle(settings, part);
            let Err(error) = self.run(STATEMENT_TIMEOUT, settle).await? else {
                continue;
            };
            let why = explain(&error);
            if !may_be_caused_by_row(&error) {
                return Err(why);
            }
            if part.len() > 1 {
                let (first, second) = part.split_at_mut(part.len() / 2);
                parts.extend([second, first]);
            } else if matches!(*part, [(_, Disposal::Published)]) {
                part[0].1 = Disposal::Rejected(format!("published: it cannot be deleted: {why}"));
                parts.push(part);
            } else {
                return Err(why);
            }
        }
        Ok(())
    }

    /// Counts the rows. Returns `None` if that takes too long, which must not stop the relay.
    pub async fn count(&mut self) -> Result<Option<Census>, String> {
        match self.run(COUNT_TIMEOUT, sql::count).await? {
            Ok(found) => Ok(found.first().and_then(rows::census)),
            Err(error) if error.code() == Some(&SqlState::QUERY_CANCELED) => Ok(None),
            Err(error) => Err(explain(&error)),
        }
    }

    async fn query(
        &mut self,
        build: impl FnOnce(&str) -> String,
    ) -> Result<Vec<SimpleQueryRow>, String> {
        let found = self.run(STATEMENT_TIMEOUT, build).await?;
        found.map_err(|error| explain(&error))
    }

    /// Runs the statements that `build` makes from the settings. The outer error is a timeout.
    async fn run(
        &mut self,
        timeout: Duration,
        build: impl FnOnce(&str) -> String,
    ) -> Result<Result<Vec<SimpleQueryRow>, tokio_postgres::Error>, String> {
        let sql = build(&sql::settings(
            timeout,
            self.schema.as_deref(),
            &self.identity,
        ));
        let limit = timeout + RESPONSE_MARGIN;
        let response = within(&*self.clock, limit, self.connection.query(&sql)).await;
        response.ok_or_else(|| format!("no response from PostgreSQL within {limit:?}"))
    }
}

fn decode(raw: &SimpleQueryRow) -> Result<Row, String> {
    rows::row(raw).ok_or_else(|| OTHER_TABLES.to_owned())
}

/// Returns true for invalid or corrupt data, a violated constraint, a value that exceeds a limit of
/// PostgreSQL, and an exception of a trigger. A timeout proves nothing about a row.
fn may_be_caused_by_row(error: &tokio_postgres::Error) -> bool {
    let code = error.code().map_or("", SqlState::code);
    let classes = ["22", "23", "54", "P0", "XX001"];
    classes.into_iter().any(|class| code.starts_with(class))
}
