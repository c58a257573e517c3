-- The scheduled backups that have not been written yet.
CREATE TABLE due_backups (
  module text PRIMARY KEY,
  since timestamptz NOT NULL DEFAULT mesh_now(),
  failures int NOT NULL DEFAULT 0,
  start_at timestamptz NOT NULL             -- of the next attempt
);
