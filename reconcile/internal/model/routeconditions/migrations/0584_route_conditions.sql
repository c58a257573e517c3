-- The address lists and forward authentications of routes. A change adds a row, because deployed routes still need the old one.
CREATE TABLE mesh.route_conditions (
  id text PRIMARY KEY,      -- its kind, and a digest of the selector and spec
  previews boolean NOT NULL,
  target text NOT NULL,     -- a module, or for previews a repository's URL
  host text NOT NULL,       -- '' is any
  path text NOT NULL,       -- '' is any
  kind text NOT NULL,       -- the only field of spec: from or auth
  spec jsonb NOT NULL,
  removed boolean NOT NULL DEFAULT false,
  unused_since timestamptz  -- since when it has been removed and not deployed
);
CREATE UNIQUE INDEX route_conditions_stored ON mesh.route_conditions (previews, target, host, path, kind) WHERE NOT removed;
