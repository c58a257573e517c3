package host

import (
	"bytes"
	"strings"
	"testing"
)

func TestCopyBoundedEnforcesLimit(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	if n, err := copyBounded(&out, strings.NewReader("ten bytes."), 10, t.TempDir()); err != nil || n != 10 {
		t.Errorf("copyBounded at the limit = %d, %v; want 10, nil", n, err)
	}
	if _, err := copyBounded(&out, strings.NewReader("eleven now."), 10, t.TempDir()); err == nil || !strings.Contains(err.Error(), "exceeds") {
		t.Errorf("copyBounded over the limit = %v, want a size error", err)
	}
	// Without a content length, the limit is the free disk space.
	if n, err := copyBounded(&out, strings.NewReader("unannounced"), 0, t.TempDir()); err != nil || n != 11 {
		t.Errorf("copyBounded without a length = %d, %v; want 11, nil", n, err)
	}
}
