//! Reads and records the owner of the tables. The triggers of `owner.sql` enforce it in each statement
//! of a relay, so a former owner that has not noticed yet cannot remove a later row.

use fanfare_core::id::ClusterId;
use fanfare_core::outbox::owner::{Identity, Owner, Tables};
use fanfare_host::escape_controls;
use tokio_postgres::SimpleQueryRow;

use super::rows::field;
use super::sql::{DURABLE, literal, lock};
use super::{Database, OTHER_TABLES};

/// The statements that add an owner to existing tables. They can be repeated.
pub const OWNER_SCHEMA: &str = include_str!("owner.sql");

/// Another schema of the search path may have an outbox too, or come first for new tables.
const BESIDE_QUEUE: &str = "SELECT set_config('search_path', relnamespace::regnamespace::text, true) \
                            FROM pg_class WHERE oid = 'fanfare_outbox_queue'::regclass;";
const GUARD: &str = "SELECT tgenabled IN ('O', 'A') FROM pg_trigger \
                     WHERE tgrelid = 'fanfare_outbox_queue'::regclass AND tgname = 'fanfare_guard'";
const DISABLED: &str = "the trigger that keeps other clusters out is disabled: run `ALTER TABLE \
                        fanfare_outbox_queue ENABLE TRIGGER fanfare_guard`";
const COLUMNS: &str = "cluster_name, cluster_identity, lineage, decided_at, refuses_unnamed";

impl Database {
    /// Names the cluster on whose behalf later statements run.
    pub fn identify(&mut self, identity: Identity) {
        self.identity = text(identity);
    }

    pub async fn tables(&mut self) -> Result<Tables, String> {
        let guard = self.query(|settings| format!("{settings} {GUARD}")).await?;
        match guard.first().and_then(|raw| field(raw, 0)) {
            None => return Ok(Tables::Unguarded),
            Some("t") => {}
            Some(_) => return Err(DISABLED.to_owned()),
        }
        let read = |settings: &str| {
            format!("{settings} {BESIDE_QUEUE} SELECT {COLUMNS} FROM fanfare_outbox_owner")
        };
        Ok(match self.query(read).await?.first() {
            Some(raw) => Tables::Owned(decode(raw).ok_or(OTHER_TABLES)?),
            None => Tables::Unowned,
        })
    }

    /// Runs [`OWNER_SCHEMA`] in one transaction. The role must be allowed to create its objects.
    pub async fn guard(&mut self) -> Result<(), String> {
        let create =
            |settings: &str| format!("{settings} {BESIDE_QUEUE} {}\n{OWNER_SCHEMA}", lock());
        self.query(create).await.map(drop)
    }

    /// Records an owner. It does nothing if the tables are no longer as they were `seen`.
    pub async fn record(&mut self, seen: &Tables, owner: &Owner) -> Result<(), String> {
        let new = values(owner);
        let change = match seen {
            Tables::Owned(old) => format!(
                "UPDATE fanfare_outbox_owner SET ({COLUMNS}) = ({new}) \
                 WHERE cluster_identity = '{}' AND decided_at = {}",
                text(old.identity),
                old.decided_at
            ),
            Tables::Unguarded | Tables::Unowned => format!(
                "INSERT INTO fanfare_outbox_owner ({COLUMNS}) VALUES ({new}) ON CONFLICT DO NOTHING"
            ),
        };
        let record = |settings: &str| format!("{settings} {DURABLE} {BESIDE_QUEUE} {change}");
        self.query(record).await.map(drop)
    }
}

fn text(identity: Identity) -> String {
    let Identity {
        cluster,
        held_at,
        repairs,
    } = identity;
    format!("{cluster}/{held_at}/{repairs}")
}

fn values(owner: &Owner) -> String {
    let Owner {
        name,
        identity,
        lineage,
        decided_at,
        refuses_unnamed,
    } = owner;
    let (name, identity) = (literal(name), text(*identity));
    format!("{name}, '{identity}', '{lineage}', {decided_at}, {refuses_unnamed}")
}

fn decode(raw: &SimpleQueryRow) -> Option<Owner> {
    let id = |hex: &str| u128::from_str_radix(hex, 16).ok().map(ClusterId);
    let mut identity = field(raw, 1)?.split('/');
    Some(Owner {
        name: escape_controls(field(raw, 0)?),
        identity: Identity {
            cluster: id(identity.next()?)?,
            held_at: identity.next()?.parse().ok()?,
            repairs: identity.next()?.parse().ok()?,
        },
        lineage: id(field(raw, 2)?)?,
        decided_at: field(raw, 3)?.parse().ok()?,
        refuses_unnamed: field(raw, 4)? == "t",
    })
}
