-- What releases do with the files that a container writes outside its mounts.
CREATE TABLE mesh.path_rules (
  module text NOT NULL,
  container text NOT NULL,
  path text NOT NULL,
  keep boolean NOT NULL,
  PRIMARY KEY (module, container, path)
);

-- The modules that are older than the check for such files. Only a database stops their deploys.
CREATE TABLE mesh.unchecked_modules (
  module text PRIMARY KEY
);
INSERT INTO mesh.unchecked_modules SELECT module FROM mesh.manifests;
