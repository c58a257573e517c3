-- Backups that stay on the nodes. Each host deletes its parts by itself, after they have expired.
CREATE TABLE restore_points (
  id text PRIMARY KEY,
  module text NOT NULL,
  point jsonb NOT NULL,
  member text NOT NULL,                     -- the member of postgres-cluster that has the dump from it, or ''
  expires_at timestamptz NOT NULL
);
CREATE INDEX restore_points_module ON restore_points (module);

-- The modules that need no backup, while the mesh has no target.
CREATE TABLE backup_exemptions (
  pattern text PRIMARY KEY
);
