-- The revision of each config that the next push deploys.
CREATE TABLE mesh.current_configs (
  owner text PRIMARY KEY, -- MODULE, or 'MODULE previews'
  revision int NOT NULL
);
