-- How often a module's containers run on each of its nodes, as set by mesh scale.
CREATE TABLE mesh.container_counts (
  module text PRIMARY KEY,
  counts jsonb NOT NULL
);
