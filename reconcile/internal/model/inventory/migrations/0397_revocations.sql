-- How often the registry tokens of a module on a node were revoked. A row outlives its node.
CREATE TABLE mesh.token_revocations (
  holder text PRIMARY KEY,
  count integer NOT NULL,
  unsent_since timestamptz -- NULL once the registries have it
);
