-- The roles that are mapped to the identity provider's groups.
CREATE TABLE mesh.group_grants (
  group_name text NOT NULL,
  role text NOT NULL,
  scope text NOT NULL DEFAULT '',
  granted_by text NOT NULL,
  PRIMARY KEY (group_name, role, scope)
);

-- The operators that sign in through the identity provider, with their groups at their last sign-in. Their
-- rows in mesh.grants are derived from mesh.group_grants.
CREATE TABLE mesh.group_members (
  operator text PRIMARY KEY REFERENCES mesh.operators ON DELETE CASCADE,
  groups text[] NOT NULL
);
