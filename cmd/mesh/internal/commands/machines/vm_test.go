package machines

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestConsoleDetachesAtTheEscapeKey(t *testing.T) {
	if got, err := io.ReadAll(detachReader{strings.NewReader("ls\x1drm")}); string(got) != "ls" || !errors.Is(err, errDetached) {
		t.Errorf("input = %q, %v; want ls and %v", got, err, errDetached)
	}
}
