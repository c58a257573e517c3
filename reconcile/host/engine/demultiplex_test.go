package engine

import (
	"errors"
	"strings"
	"testing"
)

func TestDemultiplexFailsOnPartialFrame(t *testing.T) {
	const output = "\x01\x00\x00\x00\x00\x00\x00\x03out" + "\x01\x00\x00\x00\x00\x00\x00\x00" + "\x02\x00\x00\x00\x00\x00\x00\x03err"
	complete := map[int]string{0: "|", 11: "out|", 19: "out|", 30: "out|err"}
	for length := range len(output) + 1 {
		var stdout, stderr strings.Builder
		err := demultiplex(&stdout, &stderr, strings.NewReader(output[:length]))
		got := stdout.String() + "|" + stderr.String()
		if want, ok := complete[length]; ok && (got != want || err != nil) {
			t.Errorf("%d bytes: output = %q, %v; want %q", length, got, err, want)
		} else if !ok && !errors.Is(err, errOutputTruncated) {
			t.Errorf("%d bytes: error = %v, want %v", length, err, errOutputTruncated)
		}
	}
}
