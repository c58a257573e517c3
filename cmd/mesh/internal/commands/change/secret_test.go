package change

import (
	"strings"
	"testing"
)

func TestTrailingNewlineWarningIsForSingleLines(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{"x\n": true, "x\r\n": true, "x": false, "x\ny": false, "x\ny\n": false} {
		var stderr strings.Builder
		warnTrailingNewline(&stderr, []byte(value))
		if got := stderr.String(); strings.Contains(got, "printf") != want {
			t.Errorf("%q: stderr = %q, want a warning: %t", value, got, want)
		}
	}
}
