-- The replicas' resources, for an unfinished release with many nodes: one JSON document on each line. Its progress refers to them
-- by line, so a pass rewrites them only when it adds some.
ALTER TABLE mesh.releases ADD COLUMN states text;

DO $$
BEGIN
  ALTER TABLE mesh.releases ALTER COLUMN states SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  NULL; -- the server was built without LZ4
END $$;
