-- The last request to delete each tenant, and its progress.
CREATE TABLE mesh.tenant_deletions (
  tenant text PRIMARY KEY,
  revision bigint NOT NULL,
  finished boolean NOT NULL,
  progress jsonb NOT NULL
);
