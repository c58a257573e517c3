-- The addresses on which catalogues serve repositories with TLS.
CREATE TABLE git_servers (
  address text PRIMARY KEY, -- host:port
  anonymous boolean NOT NULL -- it also serves plain HTTP, and needs no credential
);
