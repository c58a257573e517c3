-- Every snapshot of a module, including the newest, which is also in the table snapshots.
CREATE TABLE snapshot_versions (
  module text NOT NULL,
  commit text NOT NULL,  -- follows from the next four columns
  digest text NOT NULL,
  origin text NOT NULL,
  stored_by text NOT NULL,
  stored_at timestamptz NOT NULL,
  checkout jsonb,        -- an api.Checkout; a later upload of the same files can replace it
  checkout_by text,
  retained bool NOT NULL DEFAULT true, -- its archive is stored; otherwise the row only describes a commit
  PRIMARY KEY (module, commit)
);
CREATE INDEX snapshot_versions_commit ON snapshot_versions (commit);

CREATE VIEW snapshot_archives AS
SELECT module, digest FROM snapshots UNION SELECT module, digest FROM snapshot_versions WHERE retained;

-- These three now cover the retained archives, also for a controller of the previous release.
CREATE OR REPLACE FUNCTION request_put_snapshot_part(p_module text, p_digest text, p_position int, p_data bytea) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.snapshot_parts
  WHERE stored_at < mesh_now() - interval '1 day' AND (module, digest) NOT IN (SELECT module, digest FROM catalogue.snapshot_archives);
  INSERT INTO catalogue.snapshot_parts (module, digest, position, data)
  SELECT p_module, p_digest, p_position, p_data WHERE (p_module, p_digest) NOT IN (SELECT module, digest FROM catalogue.snapshot_archives)
  ON CONFLICT (module, digest, position) DO UPDATE SET data = excluded.data, stored_at = excluded.stored_at
$$;

CREATE OR REPLACE FUNCTION request_use_snapshot(p_module text, p_digest text, p_origin text, p_by text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  INSERT INTO catalogue.snapshots AS s (module, digest, origin, stored_by) VALUES (p_module, p_digest, p_origin, p_by)
  ON CONFLICT (module) DO UPDATE SET digest = p_digest, origin = p_origin, stored_by = p_by, stored_at = excluded.stored_at
  WHERE (s.digest, s.origin) <> (p_digest, p_origin);
  DELETE FROM catalogue.snapshot_parts
  WHERE module = p_module AND digest NOT IN (SELECT digest FROM catalogue.snapshot_archives WHERE module = p_module)
$$;

CREATE OR REPLACE FUNCTION request_remove_snapshot(p_module text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.snapshots WHERE module = p_module;
  DELETE FROM catalogue.snapshot_versions WHERE module = p_module;
  DELETE FROM catalogue.snapshot_parts WHERE module = p_module
$$;

-- Records the newest snapshot as the commit p_commit. p_built is the commit of the last build, which is not repeated for the
-- same files, and so gets the checkout too. A description without edits is never replaced by one with edits.
CREATE FUNCTION request_record_snapshot(p_module text, p_commit text, p_built text, p_checkout jsonb, p_by text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  INSERT INTO catalogue.snapshot_versions (module, commit, digest, origin, stored_by, stored_at)
  SELECT module, p_commit, digest, origin, stored_by, stored_at FROM catalogue.snapshots WHERE module = p_module
  ON CONFLICT (module, commit) DO UPDATE SET digest = excluded.digest, stored_at = excluded.stored_at, retained = true;
  UPDATE catalogue.snapshot_versions SET checkout = p_checkout, checkout_by = p_by
  WHERE module = p_module AND commit IN (p_commit, p_built) AND p_checkout IS NOT NULL
    AND digest = (SELECT digest FROM catalogue.snapshots WHERE module = p_module)
    AND (checkout IS NULL OR (p_checkout ? 'head' AND (checkout ? 'dirty' OR NOT p_checkout ? 'dirty')))
$$;

-- Deletes the archives of all other commits.
CREATE FUNCTION request_retain_snapshots(p_module text, p_commits text[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  UPDATE catalogue.snapshot_versions SET retained = false, checkout = checkout - 'edits'
  WHERE module = p_module AND retained AND commit <> ALL(p_commits);
  DELETE FROM catalogue.snapshot_parts
  WHERE module = p_module AND digest NOT IN (SELECT digest FROM catalogue.snapshot_archives WHERE module = p_module)
$$;

REVOKE EXECUTE ON FUNCTION request_record_snapshot(text, text, text, jsonb, text), request_retain_snapshots(text, text[]) FROM PUBLIC;
