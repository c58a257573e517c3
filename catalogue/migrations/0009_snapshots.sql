-- Source that an operator has uploaded for a module: a gzipped tar archive, which the built-in git server serves as a commit.
CREATE TABLE snapshots (
  module text PRIMARY KEY,
  digest text NOT NULL,
  origin text NOT NULL,
  stored_by text NOT NULL,
  stored_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- The parts of those archives, and of uploads in progress.
CREATE TABLE snapshot_parts (
  module text NOT NULL,
  digest text NOT NULL,
  position int NOT NULL,
  data bytea NOT NULL,
  stored_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, digest, position)
);

-- It never changes the archive in use. It deletes uploads that were abandoned a day ago.
CREATE FUNCTION request_put_snapshot_part(p_module text, p_digest text, p_position int, p_data bytea) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.snapshot_parts
  WHERE stored_at < mesh_now() - interval '1 day' AND (module, digest) NOT IN (SELECT module, digest FROM catalogue.snapshots);
  INSERT INTO catalogue.snapshot_parts (module, digest, position, data)
  SELECT p_module, p_digest, p_position, p_data WHERE (p_module, p_digest) NOT IN (SELECT module, digest FROM catalogue.snapshots)
  ON CONFLICT (module, digest, position) DO UPDATE SET data = excluded.data, stored_at = excluded.stored_at
$$;

CREATE FUNCTION request_use_snapshot(p_module text, p_digest text, p_origin text, p_by text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  INSERT INTO catalogue.snapshots AS s (module, digest, origin, stored_by) VALUES (p_module, p_digest, p_origin, p_by)
  ON CONFLICT (module) DO UPDATE SET digest = p_digest, origin = p_origin, stored_by = p_by, stored_at = excluded.stored_at
  WHERE (s.digest, s.origin) <> (p_digest, p_origin);
  DELETE FROM catalogue.snapshot_parts WHERE module = p_module AND digest <> p_digest
$$;

CREATE FUNCTION request_remove_snapshot(p_module text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.snapshots WHERE module = p_module;
  DELETE FROM catalogue.snapshot_parts WHERE module = p_module
$$;

-- Deletes the record of a module whose module.json is gone or no longer watched, and that of its repository if nothing else
-- needs it. Repositories that also claim the name are read again.
CREATE FUNCTION request_forget_module(p_module text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_id bigint;
BEGIN
  SELECT r.id INTO v_id FROM catalogue.repositories r JOIN catalogue.sources s ON s.repository_id = r.id
  WHERE s.module = p_module AND s.holder AND (r.removed OR s.state = 'removed') FOR UPDATE OF r;
  IF NOT FOUND THEN RETURN; END IF;
  UPDATE catalogue.repositories SET reader = 0, refresh_requested = clock_timestamp()
  WHERE id IN (SELECT repository_id FROM catalogue.sources WHERE module = p_module AND state = 'conflict');
  DELETE FROM catalogue.sources WHERE module = p_module AND holder;
  DELETE FROM catalogue.repositories WHERE id = v_id AND removed AND NOT EXISTS (SELECT FROM catalogue.sources WHERE repository_id = v_id)
    AND NOT EXISTS (SELECT FROM catalogue.repositories WHERE parent_id = v_id);
  PERFORM pg_notify('catalogue', 'remove');
END $$;

REVOKE EXECUTE ON FUNCTION request_put_snapshot_part(text, text, int, bytea), request_use_snapshot(text, text, text, text),
  request_remove_snapshot(text), request_forget_module(text) FROM PUBLIC;
