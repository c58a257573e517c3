CREATE TABLE mesh.command_batches (
  id text PRIMARY KEY,
  tenant text NOT NULL DEFAULT '',
  scope jsonb NOT NULL,
  reason text NOT NULL,
  by text NOT NULL,
  state text NOT NULL,
  required int NOT NULL,
  created timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  not_after timestamptz NOT NULL
);
CREATE INDEX command_batches_pending ON mesh.command_batches (not_after) WHERE state = 'pending';
CREATE TABLE mesh.batch_approvals (
  batch text NOT NULL REFERENCES mesh.command_batches ON DELETE CASCADE,
  operator text NOT NULL,
  at timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  PRIMARY KEY (batch, operator)
);
