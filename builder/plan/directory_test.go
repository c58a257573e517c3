package plan_test

import (
	"context"
	"errors"
	"testing"

	"github.com/mesh-control/mesh/builder/plan"
)

func TestDirectoryStopsWhenCancelled(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plan.DirectoryContext(ctx, t.TempDir()); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want %v", err, context.Canceled)
	}
}
