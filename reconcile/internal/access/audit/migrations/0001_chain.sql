-- Each hash is over the one before and the record's digest. A checkpoint seals the chain up to it.
CREATE TABLE mesh.audit_chain (
  position bigint PRIMARY KEY,
  record bigint NOT NULL UNIQUE,
  hash bytea NOT NULL
);
CREATE TABLE mesh.audit_checkpoints (
  position bigint PRIMARY KEY,
  at timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  seal bytea NOT NULL
);
