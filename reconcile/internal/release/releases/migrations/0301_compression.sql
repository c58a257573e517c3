-- A push stores each of its releases several times. Compressing with the default method, pglz, is most of the cost of that.
DO $$
BEGIN
  ALTER TABLE mesh.releases ALTER COLUMN status SET COMPRESSION lz4, ALTER COLUMN versions SET COMPRESSION lz4,
    ALTER COLUMN progress SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  NULL; -- the server was built without LZ4
END $$;
