-- Files that mesh launch has generated for a repository without a module.json, by name. Its environments get them too.
CREATE TABLE generated_files (
  repository_id bigint PRIMARY KEY REFERENCES repositories ON DELETE CASCADE,
  files jsonb NOT NULL
);

-- Replaces a repository's files, or deletes them if p_files is null.
CREATE FUNCTION request_generate_files(p_url text, p_files jsonb) RETURNS bool
LANGUAGE plpgsql SECURITY DEFINER SET search_path = catalogue, pg_temp AS $$
DECLARE
  v_id bigint;
BEGIN
  SELECT id INTO v_id FROM catalogue.repositories WHERE url = p_url AND NOT removed FOR NO KEY UPDATE;
  IF NOT FOUND THEN RETURN false; END IF;
  IF p_files IS NOT DISTINCT FROM (SELECT files FROM catalogue.generated_files WHERE repository_id = v_id) THEN RETURN true; END IF;
  DELETE FROM catalogue.generated_files WHERE repository_id = v_id;
  INSERT INTO catalogue.generated_files SELECT v_id, p_files WHERE p_files IS NOT NULL;
  -- Any other reader version makes the catalogue read the commit again, and discard a poll that is in progress.
  UPDATE catalogue.repositories SET reader = least(reader, 0) - 1 WHERE v_id IN (id, parent_id);
  RETURN catalogue.request_refresh_repository(p_url);
END $$;
REVOKE EXECUTE ON FUNCTION request_generate_files(text, jsonb) FROM PUBLIC;
