-- An environment is a row of its own below its repository's, so that it is polled like one. Its url is
-- "NAME of URL": that is unique, and an older catalogue cannot fetch it and mistake it for production.
-- The environment named "previews" is a rule: its ref is a pattern, and it creates a row for each branch.
ALTER TABLE repositories
  ADD COLUMN parent_id bigint REFERENCES repositories,
  ADD COLUMN environment text NOT NULL DEFAULT '',
  ADD COLUMN rule_id bigint REFERENCES repositories, -- set for a preview
  ADD COLUMN preview_limit int NOT NULL DEFAULT 0,
  ADD COLUMN preview_grace int NOT NULL DEFAULT 0,   -- seconds
  ADD COLUMN allow text[] NOT NULL DEFAULT '{}',
  ADD COLUMN auto text NOT NULL DEFAULT '',
  ADD COLUMN delete_after timestamptz,               -- when a removed environment's data is deleted
  ADD COLUMN deleting bool NOT NULL DEFAULT false;   -- deletion has started, so the environment cannot return
CREATE INDEX repositories_parent ON repositories (parent_id);

-- Environments are refreshed and suspended together with their repository.
CREATE FUNCTION update_environments() RETURNS trigger
LANGUAGE plpgsql SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_id bigint;
  v_name text;
BEGIN
  FOR v_id, v_name IN
    UPDATE catalogue.repositories SET refresh_requested = NEW.refresh_requested, suspended = NEW.suspended, watch = NEW.watch
    WHERE parent_id = NEW.id AND NOT removed RETURNING id, environment
  LOOP
    IF NEW.removed THEN
      RAISE EXCEPTION 'repository % still has the environment %; remove it first with mesh env rm', NEW.url, v_name
        USING ERRCODE = 'invalid_parameter_value';
    END IF;
    PERFORM pg_notify('catalogue', 'refresh ' || v_id);
  END LOOP;
  IF NEW.removed THEN NEW.auto := ''; END IF;
  RETURN NEW;
END $$;
CREATE TRIGGER update_environments BEFORE UPDATE OF refresh_requested, suspended, removed ON repositories
FOR EACH ROW WHEN (NEW.parent_id IS NULL) EXECUTE FUNCTION update_environments();

-- Creates, changes or restores an environment. Returns false if its repository is gone or its data is being deleted.
CREATE FUNCTION request_put_environment(p_parent bigint, p_name text, p_ref text, p_rule bigint, p_limit int, p_grace int) RETURNS bool
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_parent record;
BEGIN
  SELECT url, watch, suspended INTO v_parent FROM catalogue.repositories
  WHERE id = p_parent AND parent_id IS NULL AND NOT removed FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN false; END IF;
  INSERT INTO catalogue.repositories AS r
    (url, ref, watch, suspended, refresh_requested, parent_id, environment, rule_id, preview_limit, preview_grace)
  VALUES (p_name || ' of ' || v_parent.url, p_ref, v_parent.watch, v_parent.suspended, clock_timestamp(),
    p_parent, p_name, p_rule, p_limit, p_grace)
  ON CONFLICT (url) DO UPDATE SET
    ref = p_ref, watch = excluded.watch, suspended = excluded.suspended, refresh_requested = excluded.refresh_requested,
    preview_limit = p_limit, preview_grace = p_grace, removed = false, delete_after = NULL,
    state = CASE WHEN r.removed OR r.ref <> p_ref THEN 'new' ELSE r.state END,
    message = CASE WHEN r.removed OR r.ref <> p_ref THEN '' ELSE r.message END,
    commit = CASE WHEN r.removed THEN NULL ELSE r.commit END
  WHERE NOT r.deleting;
  IF NOT FOUND THEN RETURN false; END IF;
  PERFORM pg_notify('catalogue', 'add');
  RETURN true;
END $$;

-- Removes an environment, or a preview rule and its previews.
CREATE FUNCTION request_remove_environment(p_id bigint, p_delete_data bool) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
BEGIN
  PERFORM FROM catalogue.repositories WHERE id = (SELECT parent_id FROM catalogue.repositories WHERE id = p_id) FOR NO KEY UPDATE;
  UPDATE catalogue.repositories e SET removed = true, allow = '{}', auto = '', message = '', delete_after = CASE
    WHEN p_delete_data THEN catalogue.mesh_now()
    WHEN e.removed THEN e.delete_after
    ELSE catalogue.mesh_now() + (SELECT make_interval(secs => r.preview_grace) FROM catalogue.repositories r WHERE r.id = e.rule_id) END
  WHERE p_id IN (e.id, e.rule_id) AND e.parent_id IS NOT NULL;
  PERFORM pg_notify('catalogue', 'remove');
END $$;

-- Returns whether the caller may delete the environment's data.
CREATE FUNCTION request_start_deleting_environment(p_id bigint) RETURNS bool
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
BEGIN
  UPDATE catalogue.repositories SET deleting = true WHERE id = p_id AND removed AND delete_after <= catalogue.mesh_now();
  RETURN FOUND;
END $$;

-- Releases the names of an environment whose data is deleted. Repositories that wait for one are read again.
CREATE FUNCTION request_forget_environment(p_id bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
BEGIN
  PERFORM FROM catalogue.repositories WHERE id = p_id AND deleting FOR UPDATE;
  IF NOT FOUND THEN RETURN; END IF;
  UPDATE catalogue.repositories SET reader = 0, refresh_requested = clock_timestamp() WHERE id IN (
    SELECT claim.repository_id FROM catalogue.sources s JOIN catalogue.sources claim USING (module)
    WHERE s.repository_id = p_id AND s.holder AND claim.state = 'conflict');
  DELETE FROM catalogue.sources WHERE repository_id = p_id;
  DELETE FROM catalogue.repositories WHERE id = p_id;
  PERFORM pg_notify('catalogue', 'remove');
END $$;

CREATE FUNCTION request_allow_environment(p_id bigint, p_allow text[], p_deny text[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  UPDATE catalogue.repositories SET allow = ARRAY(SELECT unnest(allow || p_allow) EXCEPT SELECT unnest(p_deny) ORDER BY 1) WHERE id = p_id
$$;

CREATE FUNCTION request_auto_repository(p_id bigint, p_mode text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  UPDATE catalogue.repositories SET auto = p_mode WHERE id = p_id
$$;

REVOKE EXECUTE ON FUNCTION request_put_environment(bigint, text, text, bigint, int, int), request_remove_environment(bigint, bool),
  request_start_deleting_environment(bigint), request_forget_environment(bigint), request_allow_environment(bigint, text[], text[]),
  request_auto_repository(bigint, text) FROM PUBLIC;
