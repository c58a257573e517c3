CREATE TABLE mesh.rollouts (
  id text PRIMARY KEY,
  by text NOT NULL,
  state text NOT NULL,
  message text NOT NULL DEFAULT '',
  soak interval NOT NULL,
  created timestamptz NOT NULL DEFAULT mesh.mesh_now()
);
CREATE TABLE mesh.rollout_nodes (
  rollout text NOT NULL REFERENCES mesh.rollouts ON DELETE CASCADE,
  node text NOT NULL,
  wave int NOT NULL,
  hash text NOT NULL,
  state text NOT NULL,
  generation bigint NOT NULL DEFAULT 0,
  since timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  PRIMARY KEY (rollout, node)
);
CREATE INDEX rollout_nodes_pushed ON mesh.rollout_nodes (node) WHERE state = 'pushed';
