-- The services of the control plane that the ingress serves. No module can route their host names.
CREATE TABLE mesh.exposed_services (
  service text PRIMARY KEY,
  host text NOT NULL
);
