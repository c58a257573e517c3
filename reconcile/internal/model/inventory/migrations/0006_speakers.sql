-- Who speaks as a node: its host, under another name for each connection it makes to the broker.
-- Returns counts how often it was heard again after one that came later: a host that was started
-- again does not, two machines with one identity do, in turns.
CREATE TABLE speakers (
  id bigint GENERATED ALWAYS AS IDENTITY,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  session text NOT NULL,
  sequence bigint NOT NULL,          -- of its last report
  returns int NOT NULL DEFAULT 0,
  machine jsonb NOT NULL,
  heard_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (node, session)
);
