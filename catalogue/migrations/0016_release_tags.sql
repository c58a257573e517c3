-- The tags that a repository has followed through a pattern such as v1.*. The controller compares their versions, so that
-- it never deploys a lower one by itself.
CREATE TABLE release_tags (
  repository_id bigint NOT NULL REFERENCES repositories ON DELETE CASCADE,
  commit text NOT NULL,
  tag text NOT NULL,         -- without refs/tags/
  version bigint[] NOT NULL, -- major, minor and patch
  PRIMARY KEY (repository_id, commit)
);

-- As before, but a ref may be a pattern.
CREATE OR REPLACE FUNCTION request_add_repository(p_url text, p_ref text, p_watch text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_id bigint;
  v_ref text := coalesce(p_ref, '');
  v_watch text := coalesce(p_watch, '');
BEGIN
  IF p_url IS NULL OR length(p_url) > 2048 OR p_url ~ '[[:cntrl:][:space:]]'
     OR p_url !~ '^(https?://[^/]+/.|ssh://[^/]+/.|git://[^/]+/.|file:///.|/.|[A-Za-z0-9._-]+@[A-Za-z0-9.-]+:.)' THEN
    RAISE EXCEPTION 'not a repository''s address: use http, https, ssh, git or file, or an absolute path'
      USING ERRCODE = 'invalid_parameter_value';
  END IF;
  IF p_url ~ '^https?://[^/]*@' OR p_url ~ '^[a-z]+://[^/]*:[^/]*@' THEN
    RAISE EXCEPTION 'the address carries a credential; give it apart from the address'
      USING ERRCODE = 'invalid_parameter_value';
  END IF;
  IF length(v_ref) > 255 OR v_ref ~ '[[:cntrl:][:space:]~^:?\[\\]' OR v_ref ~ '^-|\.\.|^/|/$' THEN
    RAISE EXCEPTION 'not a ref''s name: %', quote_literal(v_ref) USING ERRCODE = 'invalid_parameter_value';
  END IF;
  IF v_ref LIKE '%*%' AND v_ref ~ '^refs/(?!tags/)' THEN
    RAISE EXCEPTION 'a pattern selects tags, as in ''v1.*''; % does not', quote_literal(v_ref) USING ERRCODE = 'invalid_parameter_value';
  END IF;
  IF v_watch <> '' AND v_watch !~ '^/' THEN
    RAISE EXCEPTION 'the directory to watch must be an absolute path' USING ERRCODE = 'invalid_parameter_value';
  END IF;
  INSERT INTO catalogue.repositories AS r (url, ref, watch, refresh_requested)
  VALUES (p_url, v_ref, v_watch, clock_timestamp())
  ON CONFLICT (url) DO UPDATE SET
    ref = excluded.ref, watch = excluded.watch, removed = false, suspended = false,
    refresh_requested = excluded.refresh_requested,
    state = CASE WHEN r.removed OR r.ref <> excluded.ref THEN 'new' ELSE r.state END,
    message = CASE WHEN r.removed OR r.ref <> excluded.ref THEN '' ELSE r.message END,
    commit = CASE WHEN r.removed THEN NULL ELSE r.commit END
  RETURNING id INTO v_id;
  PERFORM pg_notify('catalogue', 'add');
  RETURN v_id;
END $$;
