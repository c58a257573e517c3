-- status.version counts the releases of each module. A trigger maintains it, because a controller of an earlier release
-- may run on this database, and stores statuses without it.
UPDATE mesh.releases r SET status = r.status || jsonb_build_object('version', numbered.version)
FROM (SELECT id, row_number() OVER (PARTITION BY module ORDER BY id) AS version FROM mesh.releases WHERE module <> '') AS numbered
WHERE numbered.id = r.id;

CREATE FUNCTION mesh.number_release() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  NEW.status := NEW.status || jsonb_build_object('version', coalesce(
    (OLD.status->>'version')::bigint,
    (SELECT (status->>'version')::bigint + 1 FROM mesh.releases WHERE module = NEW.module AND id < NEW.id ORDER BY id DESC LIMIT 1),
    1));
  RETURN NEW;
END $$;

CREATE TRIGGER number_release BEFORE INSERT OR UPDATE OF status ON mesh.releases
  FOR EACH ROW WHEN (NEW.module <> '' AND NOT NEW.status ? 'version') EXECUTE FUNCTION mesh.number_release();
