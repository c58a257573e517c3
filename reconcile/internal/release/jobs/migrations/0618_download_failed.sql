-- Set if the run has not started, because its node could not pull the image.
ALTER TABLE mesh.job_runs ADD COLUMN download_failed boolean NOT NULL DEFAULT false;
