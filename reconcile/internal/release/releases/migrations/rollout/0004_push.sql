-- The push that carries out the rollout, or 0 until the next one has started.
ALTER TABLE mesh.rollouts ADD COLUMN push bigint NOT NULL DEFAULT 0;
-- The operator who has resumed the rollout, until its next push has started.
ALTER TABLE mesh.rollouts ADD COLUMN resumed_by text NOT NULL DEFAULT '';
