-- The restore points that must be written before a removed environment's data is deleted.
CREATE TABLE environment_points (
  module text PRIMARY KEY,
  progress jsonb NOT NULL
);
