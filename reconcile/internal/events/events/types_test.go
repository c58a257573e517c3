package events

import (
	"regexp"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
)

func TestBuiltInTypesAreThoseOfTheManual(t *testing.T) {
	var want []string
	reference := golden.Read(t, "../../../../docs/reference/events.md")
	for _, row := range regexp.MustCompile("(?m)^[|] `([a-z]+[.][a-z-]+)`").FindAllStringSubmatch(reference, -1) {
		want = append(want, row[1])
	}
	slices.Sort(want)
	if !slices.Equal(builtInTypes, want) {
		t.Errorf("builtInTypes = %q, want %q", builtInTypes, want)
	}
}
