-- A declaration is a set of parts; see package parts. A part is immutable, and is stored once however many nodes have it.
CREATE TABLE mesh.parts (
  digest text COLLATE "C" PRIMARY KEY, -- of the body's exact text
  body text NOT NULL
);

-- Each column with a digest is NULL if the node lacks the part in that role.
CREATE TABLE mesh.node_parts (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  kind text NOT NULL,
  name text NOT NULL,
  wanted text COLLATE "C",             -- by the last composition
  sent text COLLATE "C",               -- in the last declaration
  generation bigint NOT NULL DEFAULT 0, -- of a module: the push that last changed it, or a later one
  previous text COLLATE "C",           -- of a module: what the node had applied before that push
  PRIMARY KEY (node, kind, name)
) WITH (fillfactor = 60);
CREATE INDEX node_parts_by_name ON mesh.node_parts (kind, name);

-- The composition and the push that the node's rows reflect. A controller of release 0.6 writes only the documents.
ALTER TABLE mesh.node_state
  ADD COLUMN parts_hash text NOT NULL DEFAULT '',
  ADD COLUMN parts_pushed bigint NOT NULL DEFAULT 0;
