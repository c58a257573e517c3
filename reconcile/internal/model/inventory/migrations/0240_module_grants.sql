-- The access to its nodes that operators have granted to a Compose module.
CREATE TABLE mesh.module_grants (
  module text NOT NULL,
  name text NOT NULL, -- such as privileged or path:/var/run/docker.sock
  PRIMARY KEY (module, name)
);
