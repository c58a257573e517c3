-- Options that the rollout passes to the push of each wave.
ALTER TABLE mesh.rollouts ADD COLUMN whole boolean NOT NULL DEFAULT false;
ALTER TABLE mesh.rollouts ADD COLUMN no_backup boolean NOT NULL DEFAULT false;
