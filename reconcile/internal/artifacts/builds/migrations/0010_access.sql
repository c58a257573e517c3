-- Passwords and secret values are encrypted in kept_secrets; these tables describe them.
CREATE TABLE registry_logins (
  host text PRIMARY KEY,
  username text NOT NULL
);

CREATE TABLE registry_mirrors (
  host text PRIMARY KEY,
  mirror text NOT NULL
);

CREATE TABLE build_secrets (
  repository_id bigint NOT NULL, -- of catalogue.repositories; a restore can change the URL
  name text NOT NULL,
  size int NOT NULL,
  set_by text NOT NULL,
  set_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (repository_id, name)
);
