-- Requests to read a ref without recording it, and their results.
CREATE TABLE ref_reads (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  repository_id bigint NOT NULL REFERENCES repositories ON DELETE CASCADE,
  ref text NOT NULL,
  directories text[],                -- of the modules to report even if they are unchanged
  requested_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  result bytea                       -- a refread.Result
);
COMMENT ON TABLE ref_reads IS 'mesh:no-backup';

-- Also deletes the requests of controllers that stopped while they waited.
CREATE FUNCTION request_read_ref(p_url text, p_ref text, p_directories text[]) RETURNS uuid
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.ref_reads WHERE requested_at < clock_timestamp() - interval '1 hour';
  SELECT pg_notify('catalogue', 'read');
  INSERT INTO catalogue.ref_reads (repository_id, ref, directories)
  SELECT id, p_ref, p_directories FROM catalogue.repositories WHERE url = p_url RETURNING id
$$;
REVOKE EXECUTE ON FUNCTION request_read_ref(text, text, text[]) FROM PUBLIC;

CREATE FUNCTION request_forget_ref_read(p_id uuid) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
  DELETE FROM catalogue.ref_reads WHERE id = p_id
$$;
REVOKE EXECUTE ON FUNCTION request_forget_ref_read(uuid) FROM PUBLIC;
