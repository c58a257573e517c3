-- A push looks up the routes of each of its modules, on all nodes.
CREATE INDEX routes_by_module ON mesh.routes (module, host, path);
