-- The modules that a restore or move has to itself.
CREATE TABLE module_holds (
  module text PRIMARY KEY,
  run text NOT NULL,
  kind text NOT NULL,            -- restore or move
  owner text NOT NULL,           -- the module that the run was requested for; the others share its database
  after_release bigint NOT NULL  -- releases with a higher ID wait for the hold
);
