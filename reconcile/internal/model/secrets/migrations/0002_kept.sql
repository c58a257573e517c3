-- What extensions keep, encrypted under the controller's key.
CREATE TABLE mesh.kept_secrets (
  name text PRIMARY KEY,
  value bytea NOT NULL
);
