-- The cluster that publishes the rows. For tables that exist already, run `fanfare outbox schema --owner`.
CREATE TABLE IF NOT EXISTS fanfare_outbox_owner (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  cluster_name text NOT NULL,
  cluster_identity text NOT NULL,
  lineage text NOT NULL,
  decided_at bigint NOT NULL,
  refuses_unnamed boolean NOT NULL
);

-- Only the owner's relay may change the queue, and only a role that may empty the queue may change the owner.
CREATE OR REPLACE FUNCTION fanfare_outbox_guard() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE other text; BEGIN
  IF TG_TABLE_NAME = 'fanfare_outbox_queue' THEN
    EXECUTE 'SELECT cluster_name FROM ' || quote_ident(TG_TABLE_SCHEMA) || '.fanfare_outbox_owner'
      || ' WHERE coalesce(cluster_identity <> $1, refuses_unnamed)'
      INTO other USING nullif(current_setting('fanfare.cluster', true), '');
    IF other IS NOT NULL THEN
      RAISE object_not_in_prerequisite_state USING MESSAGE = 'the outbox tables belong to another cluster, `' || other
        || '`. Stop this cluster, or see "One owner at a time" in docs/outbox.md';
    END IF;
  ELSIF NOT has_table_privilege(quote_ident(TG_TABLE_SCHEMA) || '.fanfare_outbox_queue', 'DELETE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'permission denied for table fanfare_outbox_queue, on which the role needs DELETE';
  END IF;
  RETURN NULL;
END $$ SET search_path = pg_catalog, pg_temp;

DO $$ DECLARE holder text; BEGIN
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'fanfare_outbox_owner'::regclass AND tgname = 'fanfare_guard') THEN
    CREATE TRIGGER fanfare_guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON fanfare_outbox_owner
      EXECUTE FUNCTION fanfare_outbox_guard();
    -- Default privileges stay only for roles that can read the queue, such as those of backups.
    FOR holder IN
      SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_class c, aclexplode(c.relacl)
      WHERE c.oid = 'fanfare_outbox_owner'::regclass AND NOT has_table_privilege(grantee, 'fanfare_outbox_queue', 'SELECT')
    LOOP
      EXECUTE 'REVOKE ALL ON fanfare_outbox_owner FROM ' || holder;
    END LOOP;
  END IF;
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'fanfare_outbox_queue'::regclass AND tgname = 'fanfare_guard') THEN
    -- The relays of all releases turn row_security off, which tells their statements from yours.
    CREATE TRIGGER fanfare_guard BEFORE UPDATE OR DELETE ON fanfare_outbox_queue
      FOR EACH STATEMENT WHEN (current_setting('row_security') = 'off') EXECUTE FUNCTION fanfare_outbox_guard();
    -- A queue that was dropped and created again has no owner.
    DELETE FROM fanfare_outbox_owner WHERE only_row;
  END IF;
END $$;

-- The trigger decides who may write, so the relay's role needs no further grant.
GRANT SELECT (only_row, cluster_name, cluster_identity, lineage, decided_at, refuses_unnamed),
  INSERT (cluster_name, cluster_identity, lineage, decided_at, refuses_unnamed),
  UPDATE (cluster_name, cluster_identity, lineage, decided_at, refuses_unnamed) ON fanfare_outbox_owner TO PUBLIC;
