-- Each module's recent requests and resource use, as one ring buffer per step, like usage_history. A point holds sums,
-- so that a minute can be added to it.
CREATE TABLE module_history (
  at timestamptz NOT NULL,            -- start of the step
  cpu bigint NOT NULL,                -- thousandths of a core, summed over cpu_minutes
  memory bigint NOT NULL,             -- bytes, summed over memory_minutes
  requests bigint NOT NULL,
  errors bigint NOT NULL,
  step int NOT NULL,                  -- seconds that the point covers
  slot smallint NOT NULL,             -- position in the ring
  cpu_minutes smallint NOT NULL,
  memory_minutes smallint NOT NULL,
  request_minutes smallint NOT NULL,  -- minutes that an ingress reported
  partial_minutes smallint NOT NULL,  -- those of them that an ingress did not report in full
  module text NOT NULL REFERENCES manifests ON DELETE CASCADE,
  latency real[] NOT NULL,            -- requests per bucket; real is half the size of bigint, and cannot overflow
  PRIMARY KEY (module, step, slot)
) WITH (fillfactor = 80);
COMMENT ON TABLE module_history IS 'mesh:no-backup';

-- The last minute that was added to module_history.
CREATE TABLE module_history_progress (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  minute timestamptz NOT NULL,
  counted jsonb NOT NULL DEFAULT '{}' -- by node: its last counted minute, in Unix time by its own clock
);
INSERT INTO module_history_progress (minute) VALUES ('epoch');
