-- The routes of each node's desired state that conflict with a route that another module, the holder, has pushed.
CREATE TABLE mesh.route_handovers (
  node text NOT NULL REFERENCES mesh.nodes (name) ON DELETE CASCADE,
  module text NOT NULL,
  host text NOT NULL,
  path text NOT NULL,
  holder text NOT NULL,
  holder_path text NOT NULL,
  PRIMARY KEY (node, module, host, path, holder, holder_path)
);
