-- The outbox of fanfare, for PostgreSQL 13 or later. The application needs INSERT on both tables.
CREATE TABLE fanfare_outbox (
  key uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  topic text NOT NULL,
  data json NOT NULL,
  event text,
  tags jsonb,
  error text
);

-- The order of the rows. Numbering them in their own table would make serializable transactions fail.
CREATE TABLE fanfare_outbox_queue (
  seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  key uuid NOT NULL,
  taken boolean NOT NULL DEFAULT false
);
CREATE INDEX fanfare_outbox_queue_seq_idx ON fanfare_outbox_queue (seq) WHERE taken;

CREATE FUNCTION fanfare_outbox_enqueue() RETURNS trigger LANGUAGE plpgsql AS
  $$ BEGIN INSERT INTO fanfare_outbox_queue (key) VALUES (NEW.key); RETURN NULL; END $$;

-- The function gets the name of this schema, because the default search path differs from role to role.
DO $$ BEGIN
  EXECUTE 'ALTER FUNCTION fanfare_outbox_enqueue() SET search_path = ' || quote_ident(current_schema());
END $$;

-- The trigger is deferred, so that a row gets its number when its transaction commits.
CREATE CONSTRAINT TRIGGER enqueue AFTER INSERT ON fanfare_outbox
  DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fanfare_outbox_enqueue();
