CREATE TABLE mesh.roles (
  name text PRIMARY KEY,
  summary text NOT NULL DEFAULT '',
  actions text[] NOT NULL
);
-- A role is one of the table above or a built-in one.
CREATE TABLE mesh.grants (
  operator text NOT NULL REFERENCES mesh.operators ON DELETE CASCADE,
  role text NOT NULL,
  scope text NOT NULL DEFAULT '',
  granted_by text NOT NULL,
  at timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  PRIMARY KEY (operator, role, scope)
);
