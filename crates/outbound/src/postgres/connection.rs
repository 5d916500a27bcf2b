//! A connection to PostgreSQL. It has no task, so dropping it closes the socket at once.

use std::error::Error as _;
use std::pin::pin;

use fanfare_host::{Connector, Stream, TlsConnector, escape_controls};
use futures_util::FutureExt as _;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, SimpleQueryMessage, SimpleQueryRow};

use super::tls::{Handshake, SecureStream};
use super::url::DatabaseUrl;

pub(super) struct Connection {
    client: Client,
    /// Reads and writes the socket while it is polled. It is `None` once it has ended.
    driver: Option<tokio_postgres::Connection<Stream, SecureStream>>,
}

impl Connection {
    pub(super) async fn open(
        url: &DatabaseUrl,
        connector: &dyn Connector,
        tls: TlsConnector,
    ) -> Result<Self, String> {
        let address = format!("{}:{}", url.host, url.port);
        let stream = connector.connect(&address).await;
        let stream = stream.map_err(|why| why.to_string())?;
        let host = url.host.clone();
        let tls = tls.with_advice("as `sslrootcert=FILE` in `outbox.url`");
        let tls = if url.checks_name() {
            tls
        } else {
            tls.for_any_name()
        };
        let opened = url.config.connect_raw(stream, Handshake { tls, host });
        let (client, driver) = opened.await.map_err(|error| explain(&error))?;
        let driver = Some(driver);
        Ok(Self { client, driver })
    }

    /// Says goodbye, without which a server with TLS logs an error.
    pub(super) async fn close(self) {
        drop(self.client);
        if let Some(driver) = self.driver {
            driver.await.ok();
        }
    }

    /// Runs statements in one round trip, and returns the rows of the last `SELECT`.
    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<SimpleQueryRow>, Error> {
        let mut response = pin!(self.client.simple_query(sql));
        let messages = loop {
            let Some(driver) = &mut self.driver else {
                break response.await?;
            };
            let ended = tokio::select! { biased;
                messages = &mut response => break messages?,
                ended = driver => ended,
            };
            // A server that closes the connection usually sends the reason first.
            let last = response.as_mut().now_or_never();
            self.driver = None;
            match last {
                Some(messages) => break messages?,
                None => ended?,
            }
        };
        let mut rows = Vec::new();
        for message in messages {
            if let SimpleQueryMessage::Row(row) = message {
                rows.push(row);
            } else if let SimpleQueryMessage::RowDescription(_) = message {
                rows.clear();
            }
        }
        Ok(rows)
    }
}

/// Returns PostgreSQL's message or the network error, and the fix if there is a usual one.
pub(super) fn explain(error: &Error) -> String {
    let text = match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    };
    let fix = match error.code() {
        Some(&SqlState::UNDEFINED_TABLE | &SqlState::INSUFFICIENT_PRIVILEGE)
            if text.contains("fanfare_outbox_owner") =>
        {
            ": restore it and its privileges with `fanfare outbox schema --owner | psql`"
        }
        Some(&SqlState::UNDEFINED_TABLE) => {
            ": create the tables with `fanfare outbox schema | psql`, or add `schema=NAME` to `outbox.url`"
        }
        Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => ": `outbox.url` must name the primary server",
        Some(&SqlState::LOCK_NOT_AVAILABLE) => {
            ": another transaction has locked the outbox tables or some of their rows"
        }
        None if text.ends_with("does not support TLS") => {
            ": add `sslmode=disable` to `outbox.url` if the network is trusted"
        }
        None if text.contains("not valid for name") => {
            ": if the authority signs only this server's certificates, `sslmode=verify-ca` with \
             `sslrootcert=FILE` accepts any name"
        }
        None if text.contains("channel binding") => {
            ": it needs TLS, a SCRAM password, and a certificate that is signed with RSA or ECDSA. \
             Otherwise remove `channel_binding=require` from `outbox.url`"
        }
        _ => "",
    };
    format!("{}{fix}", escape_controls(&text))
}
