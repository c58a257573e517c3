-- An invitation for cloud-init names one build of the module host, because its user data contains the checksum.
ALTER TABLE invitations
  ADD COLUMN host_manifest text,  -- digest of the manifest, which registry cleanup keeps
  ADD COLUMN host_archive text;   -- digest of the tar file for the machine's architecture
