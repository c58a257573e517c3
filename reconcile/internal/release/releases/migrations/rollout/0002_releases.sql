-- Whether the rollout tries rolled-back versions again.
ALTER TABLE mesh.rollouts ADD COLUMN retry boolean NOT NULL DEFAULT false;
-- The release that will send the node's push after its providers and release jobs; 0 once it has.
ALTER TABLE mesh.rollout_nodes ADD COLUMN release bigint NOT NULL DEFAULT 0;
