-- What ran on the data of each backup and restore point. The record itself is in kept_secrets. For a backup, this is a cache of
-- what the target has.
CREATE TABLE backup_versions (
  module text NOT NULL,
  id text NOT NULL,                         -- of the backup or restore point
  summary jsonb NOT NULL,
  manifests jsonb NOT NULL,                 -- by digest; the registry retains what they name while a restore point needs it
  source text NOT NULL,                     -- the digest of the snapshot, or ''
  stored_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, id)
);

-- The snapshots of restore points and of runs in progress. The catalogue deletes its own with their module.
CREATE TABLE backup_sources (
  module text NOT NULL,
  digest text NOT NULL,
  position int NOT NULL,
  data bytea NOT NULL,
  PRIMARY KEY (module, digest, position)
);
