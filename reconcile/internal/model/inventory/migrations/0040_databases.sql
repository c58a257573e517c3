-- Where providers may store each module's data. A row outlives the assignments and the node, so that the
-- module is never given an empty database by accident.
CREATE TABLE mesh.databases (
  module text NOT NULL,
  provision text NOT NULL,
  provider text NOT NULL,
  node text NOT NULL,
  name text NOT NULL,
  shared boolean NOT NULL,  -- it has had shared logins
  chosen boolean NOT NULL,  -- by an operator
  created boolean NOT NULL, -- the provider must not create it again
  PRIMARY KEY (module, provision, provider, node, name)
);

-- Modules that an operator has given access to another module's database.
CREATE TABLE mesh.database_shares (
  module text NOT NULL,
  provision text NOT NULL,
  owner text NOT NULL CHECK (owner <> module),
  PRIMARY KEY (module, provision)
);
