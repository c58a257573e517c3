-- The replicas' resources, for an unfinished release with many nodes: one JSON document on each line. Its progress refers to them
-- by line, so a pass need neither decode nor encode them.
ALTER TABLE mesh.releases ADD COLUMN states bytea;

DO $$
BEGIN
  ALTER TABLE mesh.releases ALTER COLUMN states SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  NULL; -- the server was built without LZ4
END $$;
