-- Which routes require a password. Its hash is in the secret store, under the ID.
CREATE TABLE mesh.route_passwords (
  id text PRIMARY KEY,
  previews boolean NOT NULL,
  target text NOT NULL,     -- a module, or for previews a repository's URL
  host text NOT NULL,       -- '' is any
  path text NOT NULL,       -- '' is any
  username text NOT NULL,
  salt text NOT NULL,       -- changes with the password
  removed boolean NOT NULL DEFAULT false, -- the row stays while deployed routes refer to it
  UNIQUE (previews, target, host, path)
);
