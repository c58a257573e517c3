-- The pressure.Level of each node's fullest disk in its last report. A node that has never been short of space has no row.
CREATE TABLE disk_levels (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE,
  level int NOT NULL
);
