-- Why some of a pool's modules could not be assigned or unassigned at the last attempt.
ALTER TABLE mesh.pools ADD COLUMN problems text[] NOT NULL DEFAULT '{}';
