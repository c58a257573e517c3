-- The nodes that a module's database or files have moved off, while they still have a copy.
CREATE TABLE vacated_nodes (
  module text NOT NULL,
  node text NOT NULL,
  vacated_at timestamptz NOT NULL DEFAULT mesh_now(),
  volumes text[] NOT NULL,                    -- those that the module has elsewhere now
  restored boolean NOT NULL DEFAULT false,    -- the module continued from a backup, and not from this copy
  unreachable boolean NOT NULL DEFAULT false, -- that restore did not wait for the node
  confirmed boolean NOT NULL DEFAULT false,   -- the node has learned of the change
  later_use text NOT NULL,                    -- 'unknown' until then, and 'none', 'before-restore' or 'possible'
  PRIMARY KEY (node, module)
);
