-- The routes in each node's last pushed declaration, and earlier ones that the node may still serve.
CREATE TABLE routes (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  module text NOT NULL,
  host text NOT NULL,
  path text NOT NULL,
  route jsonb NOT NULL,
  removed_in bigint, -- the generation that no longer declares the route
  PRIMARY KEY (node, module, host, path)
);

-- Host names that an operator has shared between modules.
CREATE TABLE shared_hosts (
  host text PRIMARY KEY,
  modules text[] NOT NULL
);
