package data

import (
	"math"
	"testing"
)

func TestDownloadRefusesAnEndlessFile(t *testing.T) {
	check := checkRoomIn(t.TempDir())
	if small, endless := check(1), check(math.MaxInt64); small != nil || endless == nil {
		t.Errorf("room for a small file: %v, and for an endless one: %v; want only the second to fail", small, endless)
	}
}
