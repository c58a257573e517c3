-- The node starts cordoned, because its installation continues after it has joined.
ALTER TABLE mesh.invitations ADD COLUMN installing boolean NOT NULL DEFAULT false;
