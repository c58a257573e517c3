-- The nodes on which `mesh ssh --node` is turned on.
CREATE TABLE node_ssh_access (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE
);
