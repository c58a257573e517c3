-- The nodes that a module's database or files have moved off, while they still have a copy.
CREATE TABLE vacated_nodes (
  module text NOT NULL,
  node text NOT NULL,
  files boolean NOT NULL, -- false if only a database has moved
  vacated_at timestamptz NOT NULL DEFAULT mesh_now(),
  later_use text NOT NULL DEFAULT 'unknown', -- 'none' or 'possible', once the node has learned of the move
  PRIMARY KEY (node, module)
);
