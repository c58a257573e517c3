-- The copies of the grants of postgres-cluster that are sealed to its members. They are stored because sealing again would change
-- a member's declaration.
CREATE TABLE mesh.member_grants (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  info text NOT NULL,      -- of the original in mesh.logins
  original jsonb NOT NULL,
  sealed jsonb NOT NULL,
  PRIMARY KEY (node, info)
);
