-- The times at which a module was removed with its data. Its backups remain, but are not those of a later module of that name.
CREATE TABLE removed_data (
  module text NOT NULL,
  removed_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, removed_at)
);
