-- The node's declaration has the route's module, but none of its containers.
ALTER TABLE routes ADD COLUMN stopped boolean NOT NULL DEFAULT false;
