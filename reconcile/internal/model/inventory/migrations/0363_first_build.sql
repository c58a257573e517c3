-- Pushes from before a module's first build were of an earlier module with the same name, which has been deleted.
ALTER TABLE manifests ADD COLUMN first_recorded_at timestamptz NOT NULL DEFAULT '-infinity';
ALTER TABLE manifests ALTER COLUMN first_recorded_at SET DEFAULT mesh_now();
