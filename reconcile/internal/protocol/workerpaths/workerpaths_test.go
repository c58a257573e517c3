package workerpaths

import (
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
)

func TestRepeatedFunctionsMatchTheirOriginals(t *testing.T) {
	t.Parallel()
	paths := []string{"/", "/app", "/app/a", "/app2"}
	for _, name := range paths {
		if got, want := volumeName("web", name), written.VolumeName("web", name); got != want {
			t.Errorf("volumeName = %q, want %q", got, want)
		}
		for _, dir := range paths {
			if got, want := within(name, dir), subpath.Within(name, dir); got != want {
				t.Errorf("within(%q, %q) = %t, want %t", name, dir, got, want)
			}
		}
	}
}
