-- What backups are encrypted to. Whoever made the key has its private half, and nobody else.
CREATE TABLE recovery_key (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  recipient text NOT NULL,           -- age1…
  made_by text NOT NULL,
  made_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- What genesis laid on the first machine and only that machine had: keys, passwords, ports. Sealed to
-- a key that follows from the one that declarations are signed with, which every controller has.
CREATE TABLE installation (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  node text NOT NULL,
  info text NOT NULL,
  sealed bytea NOT NULL,
  kept_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- The epochs of declarations that a restore began; the mesh's first is 1 and is not here.
CREATE TABLE epochs (
  epoch bigint PRIMARY KEY CHECK (epoch > 1),
  backup text NOT NULL,              -- id of the backup that was restored
  made_at timestamptz NOT NULL,      -- when that was written
  begun_at timestamptz NOT NULL DEFAULT mesh_now()
);

-- The backups that were written whole.
CREATE TABLE backups (
  id text PRIMARY KEY,
  written_by text NOT NULL,
  written_at timestamptz NOT NULL DEFAULT mesh_now(),
  bytes bigint NOT NULL
);
