CREATE TABLE mesh.releases (
  id bigint PRIMARY KEY,
  module text NOT NULL,     -- '' for a push
  locks text[] NOT NULL,    -- the modules that it changes; releases that share one run in the order of their IDs
  status jsonb NOT NULL,    -- as the API returns it
  versions jsonb NOT NULL,  -- the module's version on each node, before and after
  progress jsonb,           -- the targets and steps; NULL once it has finished
  awaited text[],           -- the nodes whose reports it waits for; NULL means any
  finished_at timestamptz
);
CREATE INDEX releases_module ON mesh.releases (module, id);
CREATE INDEX releases_unfinished ON mesh.releases (id) WHERE finished_at IS NULL;
