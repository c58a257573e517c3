-- A row lock is written to the WAL, so a transaction that locked its lease's row had to flush even if it only read.
-- An advisory lock exists only in memory.
CREATE FUNCTION mesh.fence_lease(lease text, expected_epoch bigint) RETURNS boolean LANGUAGE plpgsql VOLATILE AS $$
BEGIN
  PERFORM pg_advisory_xact_lock_shared(hashtextextended('mesh.leases/' || lease, 0));
  IF current_setting('transaction_isolation') = 'read committed' THEN
    -- This statement has a new snapshot, which shows a takeover that the lock has waited for.
    PERFORM FROM mesh.leases WHERE name = lease AND epoch = expected_epoch;
  ELSE
    PERFORM FROM mesh.leases WHERE name = lease AND epoch = expected_epoch FOR SHARE;
  END IF;
  RETURN FOUND;
END $$;

-- A takeover skips a lease with an open fenced transaction. As a trigger, this also binds controllers of earlier releases.
CREATE FUNCTION mesh.skip_fenced_lease() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF pg_try_advisory_xact_lock(hashtextextended('mesh.leases/' || OLD.name, 0)) THEN
    RETURN NEW;
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER skip_fenced BEFORE UPDATE OF epoch ON mesh.leases FOR EACH ROW EXECUTE FUNCTION mesh.skip_fenced_lease();
