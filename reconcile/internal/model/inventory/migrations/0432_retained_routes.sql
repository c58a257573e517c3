-- The routes that a module had when it was stopped. Unlike those in routes, they outlive its nodes.
CREATE TABLE mesh.retained_routes (
  module text NOT NULL REFERENCES mesh.stopped_modules ON DELETE CASCADE,
  host text NOT NULL,
  path text NOT NULL,
  route jsonb NOT NULL,
  PRIMARY KEY (module, host, path)
);

INSERT INTO mesh.retained_routes
SELECT module, host, path, route FROM mesh.routes JOIN mesh.stopped_modules USING (module) WHERE stopped ON CONFLICT DO NOTHING;
