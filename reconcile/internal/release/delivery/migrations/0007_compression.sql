-- Compressing with the default method, pglz, is most of the cost of storing a declaration. Existing rows stay as they are.
DO $$
BEGIN
  ALTER TABLE node_state ALTER COLUMN document SET COMPRESSION lz4, ALTER COLUMN assignments SET COMPRESSION lz4;
  ALTER TABLE declarations ALTER COLUMN body SET COMPRESSION lz4, ALTER COLUMN assignments SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  NULL; -- the server was built without LZ4
END $$;
