ALTER TABLE builds
  ADD COLUMN purpose text NOT NULL DEFAULT 'push',      -- push, deploy or candidate
  ADD COLUMN replaced jsonb,                            -- the state to restore if its deploy is cancelled
  ADD COLUMN bases text[] NOT NULL DEFAULT '{}',        -- the modules whose builds must end first
  ADD COLUMN behind boolean NOT NULL DEFAULT false,     -- requested with --behind
  ADD COLUMN repeats int NOT NULL DEFAULT 0;            -- how often it was sent again because it ran before a base
