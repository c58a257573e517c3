-- The push that started the release, and advances it.
ALTER TABLE mesh.releases ADD COLUMN push bigint;
