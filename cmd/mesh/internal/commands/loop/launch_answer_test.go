package loop

import (
	"errors"
	"io"
	"net/url"
	"strings"
	"testing"
)

func TestNotServingErrorSuspectsTheNetworkOnlyWithoutAResponse(t *testing.T) {
	t.Parallel()
	for failure, want := range map[error]bool{&url.Error{Op: "Get", Err: io.EOF}: true, errors.New("returns 500"): false} {
		hints := strings.Join(notServingError("shop", failure).Hints, "; ")
		if strings.Contains(hints, "able to reach") != want {
			t.Errorf("%v: hints = %q, want one about the network: %t", failure, hints, want)
		}
	}
}
