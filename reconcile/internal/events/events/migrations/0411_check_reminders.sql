ALTER TABLE mesh.failing_checks ADD COLUMN published_at timestamptz NOT NULL DEFAULT mesh.mesh_now();
