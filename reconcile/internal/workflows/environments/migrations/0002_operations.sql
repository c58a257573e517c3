-- The unfinished operation that an automatic deploy has started, or 0.
ALTER TABLE automatic_attempts ADD COLUMN operation bigint NOT NULL DEFAULT 0;
