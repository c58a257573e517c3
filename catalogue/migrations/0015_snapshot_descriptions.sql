-- A module's history names the checkouts of its snapshots, also after a repository has taken the module over.
-- Those descriptions therefore outlast the files, until the module itself is removed.
CREATE OR REPLACE FUNCTION request_remove_snapshot(p_module text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.snapshots WHERE module = p_module;
  SELECT catalogue.request_retain_snapshots(p_module, '{}')
$$;

CREATE OR REPLACE FUNCTION request_forget_module(p_module text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_id bigint;
BEGIN
  DELETE FROM catalogue.snapshot_versions WHERE module = p_module AND NOT retained;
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
