ALTER TABLE declarations ALTER COLUMN pushed_at SET DEFAULT mesh_now();
