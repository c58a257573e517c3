-- The IDs of the passwords and conditions in the last push of a module's routes. They outlast the routes, for a module that
-- returns to a node without a deploy.
CREATE TABLE mesh.last_protections (
  module text PRIMARY KEY,
  ids text[] NOT NULL
);

-- route_passwords as operators have set them. A user name that starts with a colon marks a guard against older controllers,
-- and two colons mean that the row is nothing else.
CREATE VIEW mesh.operator_passwords AS
SELECT id, previews, target, host, path, ltrim(username, ':') AS username, salt, removed OR username LIKE '::%' AS removed
FROM mesh.route_passwords WHERE ltrim(username, ':') <> '';

-- Each composition reads the protected routes, which are few among those of a large mesh.
CREATE INDEX routes_protected ON mesh.routes (module) WHERE route ? 'password-id';
