-- Each node's recent resource use, as one ring buffer per step. A new point overwrites the oldest, so the table needs
-- no pruning, and the free space in each page lets those updates skip the index.
CREATE TABLE usage_history (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  step int NOT NULL,        -- seconds that the point covers
  slot int NOT NULL,        -- position in the ring
  at timestamptz NOT NULL,  -- start of the step
  cpu bigint,               -- thousandths of a core; NULL if it was not measured
  memory bigint,
  disk bigint,
  PRIMARY KEY (node, step, slot)
) WITH (fillfactor = 70);
