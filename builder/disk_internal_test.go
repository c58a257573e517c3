package builder

import (
	"slices"
	"testing"
)

func TestPathsOnEngineDisks(t *testing.T) {
	t.Parallel()
	const dataDir = "/var/lib/docker"
	for existing, want := range map[string][]string{
		dataDir: {dataDir}, "/.dockerenv": {"/", "/etc/hostname"}, "/run/.containerenv": {"/"}, "remote engine": nil,
	} {
		if got := pathsOnEngineDisks(dataDir, func(name string) bool { return name == existing }); !slices.Equal(got, want) {
			t.Errorf("with %s: paths = %v, want %v", existing, got, want)
		}
	}
}
