-- Set while a node still trusts the keys that the mesh has replaced.
ALTER TABLE mesh.nodes ADD COLUMN awaits_rejoin boolean NOT NULL DEFAULT false;
