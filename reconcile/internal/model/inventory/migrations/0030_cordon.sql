-- Nodes that get no new module until somebody takes that back.
CREATE TABLE cordoned_nodes (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE,
  reason text NOT NULL DEFAULT '',
  cordoned_by text NOT NULL,
  cordoned_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- What was taken off a node while it is cordoned, to be put back as it was.
CREATE TABLE drained_assignments (
  node text NOT NULL REFERENCES cordoned_nodes ON DELETE CASCADE,
  module text NOT NULL,
  settings jsonb NOT NULL,
  bindings jsonb NOT NULL,
  origin text NOT NULL,
  pinned text,
  rolled_back text,
  PRIMARY KEY (node, module),
  FOREIGN KEY (module, pinned) REFERENCES manifest_documents
);
