-- The last push of each protected route. A row outlasts its route, so that the protection can follow the pages to another host name,
-- path or module.
CREATE TABLE mesh.protected_routes (
  host text NOT NULL,
  path text NOT NULL,
  module text NOT NULL,
  container text NOT NULL, -- '' if it is unknown
  route jsonb NOT NULL,
  module_removed boolean NOT NULL DEFAULT false, -- and its passwords and conditions with it
  PRIMARY KEY (host, path)
);

INSERT INTO mesh.protected_routes (host, path, module, container, route)
SELECT host, path, module, '', route FROM (
  SELECT host, path, module, route FROM mesh.routes WHERE removed_in IS NULL
  UNION ALL SELECT host, path, module, route FROM mesh.retained_routes) served
WHERE route ? 'password-id' ON CONFLICT DO NOTHING;
