package builder

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// ENOSPC from any part of a build is reported as DiskShort, with a remedy.
func TestFullDiskIsReportedAsDiskShort(t *testing.T) {
	t.Parallel()
	full := &fs.PathError{Op: "write", Path: "a.tar", Err: syscall.ENOSPC}
	outcome, buildErr := toBuildError(fmt.Errorf("artifact a: %w", full))
	if outcome != schema.OutcomeFailed || buildErr.Reason != ReasonDiskShort || buildErr.Remedy == "" {
		t.Errorf("outcome = %s, error = %+v; want failed with DiskShort and a remedy", outcome, buildErr)
	}
}
