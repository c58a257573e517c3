-- Runs of jobs. The history outlives nodes and modules.
CREATE TABLE job_runs (
  id text PRIMARY KEY,
  position bigint GENERATED ALWAYS AS IDENTITY,
  module text NOT NULL,
  job text NOT NULL,
  node text NOT NULL,
  trigger text NOT NULL,
  requested_by text NOT NULL,
  wake_kind text NOT NULL,                  -- work to enqueue when the run ends
  wake_key text NOT NULL,
  payload jsonb,                            -- of the start command; dropped when the run ends
  command text,                             -- ID of the start command, once it is queued
  max_duration interval NOT NULL,           -- the job's timeout plus the time to stop it and report
  deadline timestamptz,                     -- after this, the outcome is unknown
  state text NOT NULL DEFAULT 'pending',
  confirmed boolean NOT NULL DEFAULT false, -- the outcome comes from the node
  exit_code int,
  message text NOT NULL DEFAULT '',
  log text NOT NULL DEFAULT '',
  log_dropped bigint NOT NULL DEFAULT 0,    -- bytes of output before log
  created_at timestamptz NOT NULL DEFAULT mesh_now(),
  started_at timestamptz,
  ended_at timestamptz
);
CREATE INDEX job_runs_history ON job_runs (module, job, position);
CREATE INDEX job_runs_active ON job_runs (module, job) WHERE ended_at IS NULL;

-- The next run of each scheduled job.
CREATE TABLE job_schedules (
  job text PRIMARY KEY,                     -- <module>/<job>
  schedule text NOT NULL,
  time_zone text NOT NULL,
  next_at timestamptz NOT NULL
);
