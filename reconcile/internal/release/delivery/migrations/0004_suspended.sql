-- Nodes that pushing to whatever is behind leaves alone until somebody resumes them.
CREATE TABLE suspended_nodes (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE,
  reason text NOT NULL DEFAULT '',
  suspended_by text NOT NULL,
  suspended_at timestamptz NOT NULL DEFAULT mesh_now()
);
