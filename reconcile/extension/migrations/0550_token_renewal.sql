-- When a new token last changed the expiry. Until then, the token's lifetime starts at created.
ALTER TABLE mesh.operators ADD COLUMN renewed timestamptz;
