package stream

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// The peer may be of an older release, so the encoding must not change.
func TestResultFrameFormatIsStable(t *testing.T) {
	for want, failure := range map[string]error{
		`{}`:                                     nil,
		`{"reason":"Failed","message":"broken"}`: errors.New("broken"),
		`{"reason":"Refused","message":"port 80"}`:                   Errorf(reasonRefused, "port %d", 80),
		`{"reason":"NotRunning","message":"web: exited"}`:            fmt.Errorf("web: %w", Errorf("NotRunning", "exited")),
		`{"reason":"Interrupted","message":"the node disconnected"}`: nodeEnd.closed,
	} {
		var sent bytes.Buffer
		if err := (&frameWriter{to: &sent}).writeResult(0, failure); err != nil {
			t.Fatal(err)
		}
		if frame := fmt.Sprintf("\x04\x00%c%s", len(want), want); sent.String() != frame {
			t.Errorf("frame = %q, want %q", &sent, frame)
		}
		if _, got := decodeResult([]byte(want)); fmt.Sprint(got) != fmt.Sprint(failure) || ReasonOf(got) != ReasonOf(failure) {
			t.Errorf("decoded %s as %#v, want %#v", want, got, failure)
		}
	}
}
