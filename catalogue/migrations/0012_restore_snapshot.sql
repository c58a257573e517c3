-- Adds a snapshot from a backup under its former commit. Its parts have been stored. It becomes the newest one, unless the module
-- has a later upload.
CREATE FUNCTION request_restore_snapshot(p_module text, p_commit text, p_digest text, p_origin text, p_by text, p_at timestamptz, p_checkout jsonb)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  INSERT INTO catalogue.snapshots AS s (module, digest, origin, stored_by, stored_at) VALUES (p_module, p_digest, p_origin, p_by, p_at)
  ON CONFLICT (module) DO UPDATE SET digest = p_digest, origin = p_origin, stored_by = p_by, stored_at = p_at WHERE s.stored_at < p_at;
  INSERT INTO catalogue.snapshot_versions (module, commit, digest, origin, stored_by, stored_at, checkout)
  SELECT p_module, p_commit, p_digest, p_origin, p_by, p_at, p_checkout WHERE p_commit <> ''
  ON CONFLICT (module, commit) DO UPDATE SET retained = true
$$;
REVOKE EXECUTE ON FUNCTION request_restore_snapshot(text, text, text, text, text, timestamptz, jsonb) FROM PUBLIC;
