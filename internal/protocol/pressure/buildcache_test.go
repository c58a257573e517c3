package pressure

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestDeleteBuildCacheReturnsTheBuildersResult(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(DeleteBuildCache(t.Context(), dir), DeleteBuildCache(t.Context(), dir+"/missing")); err != nil {
		t.Fatalf("without a builder: %v, want no error", err)
	}
	var calls atomic.Int32
	done := make(chan error)
	go func() {
		done <- ServeBuildCache(t.Context(), dir, nil, func(context.Context) error {
			if calls.Add(1) > 1 {
				return errors.New("buildkitd is down")
			}
			return nil
		})
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	testenv.Eventually(t, testenv.Timeout, "the cache is deleted", func() bool { return DeleteBuildCache(t.Context(), dir) == nil && calls.Load() == 1 })
	if err := DeleteBuildCache(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "buildkitd is down") {
		t.Errorf("error = %v, want the builder's", err)
	}
}
