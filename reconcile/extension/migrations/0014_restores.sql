-- One row per restore from a backup. details is the argument of the AfterRestore hooks.
CREATE TABLE mesh.restores (
  epoch bigint PRIMARY KEY,
  details jsonb NOT NULL
);

-- The AfterRestore hooks that have run. A row commits together with its hook's changes.
CREATE TABLE mesh.restore_hooks (
  epoch bigint NOT NULL REFERENCES mesh.restores,
  extension text NOT NULL,
  PRIMARY KEY (epoch, extension)
);
