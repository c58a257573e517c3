-- A worker tells that it lives in one row. What it holds is held as long as that row stands,
-- so that an idle worker writes one row a beat, however many leases it has. Who deletes the
-- row of a dead worker frees its leases in the same statement.
ALTER TABLE mesh.workers ADD COLUMN sharded boolean NOT NULL DEFAULT true;
ALTER TABLE mesh.lease_expiry ADD COLUMN worker text COLLATE "C" REFERENCES mesh.workers ON DELETE SET NULL;
