-- The outbox of fanfare, for PostgreSQL 13 or later. The application needs INSERT on both tables.
CREATE TABLE fanfare_outbox (
  key uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  topic text NOT NULL,
  data json NOT NULL,
  event text,
  tags jsonb,
  error text
);

-- These columns are optional. For a table that exists already, run only this statement.
ALTER TABLE fanfare_outbox ADD COLUMN IF NOT EXISTS ends text, ADD COLUMN IF NOT EXISTS set_name text, ADD COLUMN IF NOT EXISTS unset_name text, ADD COLUMN IF NOT EXISTS author text;

-- The order of the rows. Numbering them in their own table would make serializable transactions fail.
CREATE TABLE fanfare_outbox_queue (
  seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  key uuid NOT NULL,
  taken boolean NOT NULL DEFAULT false
);
CREATE INDEX fanfare_outbox_queue_seq_idx ON fanfare_outbox_queue (seq) WHERE taken;

-- Whoever may insert can publish to every topic, so no role keeps what default privileges gave it.
-- Tables that have been used keep their privileges if these statements run again.
DO $$ DECLARE inherited record; BEGIN
  FOR inherited IN
    SELECT DISTINCT c.oid::regclass::text AS relation,
      CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS holder
    FROM pg_class c, aclexplode(c.relacl)
    WHERE grantee <> c.relowner AND c.oid IN ('fanfare_outbox'::regclass, 'fanfare_outbox_queue'::regclass,
      pg_get_serial_sequence('fanfare_outbox_queue', 'seq')::regclass)
      AND pg_sequence_last_value(pg_get_serial_sequence('fanfare_outbox_queue', 'seq')::regclass) IS NULL
  LOOP
    EXECUTE 'REVOKE ALL ON ' || inherited.relation || ' FROM ' || inherited.holder;
    RAISE WARNING USING MESSAGE = 'revoked the default privileges of ' || inherited.holder || ' on ' || inherited.relation,
      HINT = 'A role that should publish needs GRANT INSERT ON fanfare_outbox, fanfare_outbox_queue.';
  END LOOP;
END $$;

-- The queue is looked up beside the table, because search paths differ and schemas can be renamed.
CREATE OR REPLACE FUNCTION fanfare_outbox_enqueue() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  EXECUTE 'INSERT INTO ' || quote_ident(TG_TABLE_SCHEMA) || '.fanfare_outbox_queue (key) VALUES ($1)' USING NEW.key;
  RETURN NULL;
END $$;

-- The trigger is deferred, so that a row gets its number when its transaction commits.
CREATE CONSTRAINT TRIGGER enqueue AFTER INSERT ON fanfare_outbox
  DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fanfare_outbox_enqueue();
