-- The registry does not have what the manifest names, since a mesh was restored without it. It is
-- built again; until then nodes are told it all the same, and those that have it run it.
ALTER TABLE manifests ADD COLUMN lost boolean NOT NULL DEFAULT false;
