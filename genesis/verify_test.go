package genesis

import (
	"slices"
	"testing"
)

func TestComponentsIncludesRegistryModule(t *testing.T) {
	t.Parallel()
	in := &Installer{Node: "n1"}
	containers, processes := in.components("")
	if len(containers) != 3 || !slices.Equal(processes, []string{"registry", "postgres", "broker"}) {
		t.Errorf("containers = %v, processes = %v; want three of each, with the registry as a process", containers, processes)
	}
	containers, processes = in.components("n2")
	if !slices.Contains(containers, component{"registry", "server", "n2"}) || !slices.Equal(processes, []string{"postgres", "broker"}) {
		t.Errorf("containers = %v, processes = %v; want the registry as a container on n2", containers, processes)
	}
}
