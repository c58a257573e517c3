-- Null until the module is removed. It is then the module's only tenant, whose deletion erases the point, or ''.
ALTER TABLE restore_points ADD COLUMN tenant text;
