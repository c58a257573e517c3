-- Compressing with the default method, pglz, is most of the cost of storing a report.
DO $$
BEGIN
  ALTER TABLE reports ALTER COLUMN body SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  NULL; -- the server was built without LZ4
END $$;
