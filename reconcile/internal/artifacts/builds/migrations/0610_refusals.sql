-- How often a builder of another protocol has refused the job.
ALTER TABLE builds ADD COLUMN refusals integer NOT NULL DEFAULT 0;
