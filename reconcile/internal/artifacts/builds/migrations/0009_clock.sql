ALTER TABLE builds ALTER COLUMN requested_at SET DEFAULT mesh_now();
