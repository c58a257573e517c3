-- Set while the node reports no pressure and disk.recovered is not yet published.
ALTER TABLE disk_levels ADD COLUMN normal_since timestamptz;
