-- The plugins that have started, and that no operator has forgotten since.
CREATE TABLE required_plugins (
  id text PRIMARY KEY
);

-- The controllers that have started, and that a host may therefore roll back to.
CREATE TABLE started_controllers (
  version text NOT NULL,
  plugins text[] NOT NULL,
  PRIMARY KEY (version, plugins)
);
