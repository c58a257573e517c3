-- Where each module's data has moved.
CREATE TABLE data_generations (
  module text PRIMARY KEY,
  record jsonb,   -- NULL if the controller knows of no change
  missing text[] NOT NULL DEFAULT '{}', -- 'database' or 'files', while a restore or move has yet to put them in place
  reported jsonb, -- the newest record from a node that is ahead of it
  blocks text[] NOT NULL DEFAULT '{}' -- the nodes that must not be pushed, if that record names another place
);

-- The databases that modules have left, and that still exist.
CREATE TABLE superseded_databases (
  module text NOT NULL,
  provision text NOT NULL,
  provider text NOT NULL, -- module@node
  name text NOT NULL,
  superseded_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, provision, provider, name)
);
