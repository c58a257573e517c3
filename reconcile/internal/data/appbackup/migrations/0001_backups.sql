-- The target and the policy. There is one row while the mesh has a target, whose credentials are in kept_secrets.
CREATE TABLE backup_settings (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  location text NOT NULL,
  recipient text NOT NULL,                  -- of the recovery key that the passwords are derived from
  node text NOT NULL,                       -- preferred for the steps that any node can run
  policy jsonb NOT NULL,
  changed_at timestamptz NOT NULL DEFAULT mesh_now(),
  next_at timestamptz                       -- NULL without a schedule
);

-- Backups, restores and moves. The history outlives nodes and modules.
CREATE TABLE backup_runs (
  id text PRIMARY KEY,
  position bigint GENERATED ALWAYS AS IDENTITY,
  module text NOT NULL,
  kind text NOT NULL,
  requested_by text NOT NULL,
  backup text NOT NULL,
  state text NOT NULL,
  message text NOT NULL,
  progress jsonb NOT NULL,
  started_at timestamptz NOT NULL,
  ended_at timestamptz
);
CREATE UNIQUE INDEX backup_runs_active ON backup_runs (module) WHERE ended_at IS NULL;
CREATE INDEX backup_runs_history ON backup_runs (module, kind, position);

-- A cache of each module's backups. The target has the authoritative list.
CREATE TABLE backup_lists (
  module text PRIMARY KEY,
  backups jsonb NOT NULL
);
