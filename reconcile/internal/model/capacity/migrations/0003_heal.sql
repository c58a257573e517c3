-- Whether a replica that loses its node is deployed elsewhere without a push.
ALTER TABLE reservations ADD COLUMN heal boolean NOT NULL DEFAULT false;
CREATE INDEX reservations_heal ON reservations (module) WHERE heal AND ended_at IS NULL;

-- The manifests of the modules that the pool prewarms, as of the last time its nodes were recomposed.
ALTER TABLE pools ADD COLUMN prewarmed text[] NOT NULL DEFAULT '{}';
