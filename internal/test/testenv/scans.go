package testenv

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
)

// SkipScans makes each later scan of a node for data outside volumes succeed as it is queued, without finding any. A release waits
// for that scan, and most simulated hosts run no commands. With skip false, the node gets its scans again.
func SkipScans(t testing.TB, pool *store.Pool, node string, skip bool) {
	t.Helper()
	_, err := pool.Exec(t.Context(), fmt.Sprintf(`
SELECT pg_advisory_xact_lock(hashtext('skip_scan'));
CREATE SCHEMA IF NOT EXISTS simulated;
CREATE OR REPLACE FUNCTION simulated.skip_scan() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  NEW.state = 'succeeded';
  NEW.result = '[]';
  NEW.ended_at = mesh.mesh_now();
  RETURN NEW;
END $$;
CREATE OR REPLACE TRIGGER "skip_scan_%[1]s" BEFORE INSERT ON mesh.commands FOR EACH ROW
  WHEN (%[2]t AND NEW.node = '%[1]s' AND NEW.kind IN ('volume.scan', 'volume.scan-modules')) EXECUTE FUNCTION simulated.skip_scan()`, node, skip))
	must(t, err)
}
