-- The nodes on which a removed module has left its volumes and directories.
CREATE TABLE mesh.data_homes (
  module text NOT NULL,
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  PRIMARY KEY (module, node)
);
