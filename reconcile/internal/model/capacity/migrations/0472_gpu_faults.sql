-- The last fatal error of each card. A cleared one stays, because the host reports it until the node restarts.
CREATE TABLE mesh.gpu_faults (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  gpu text NOT NULL,      -- PCI address
  boot text NOT NULL,     -- with sequence, identifies the newest such record of the kernel log
  sequence bigint NOT NULL,
  xid int NOT NULL,       -- of the error that withdrew the card
  message text NOT NULL,
  cleared boolean NOT NULL DEFAULT false,
  PRIMARY KEY (node, gpu)
);
