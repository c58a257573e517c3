package guards

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// controllerLayers orders the groups of reconcile/internal from the bottom. A package imports its own group and those of lower layers.
var controllerLayers = [][]string{
	{"protocol"},
	{"contract"},
	{"events", "access"},
	{"model"},
	{"artifacts", "network"},
	{"release"},
	{"data"},
	{"machines"},
	{"workflows"},
	{"observe"},
}

// publicGroups has the group of each package at the top of reconcile. The others are above all groups.
var publicGroups = map[string]string{
	"api": "protocol", "apiclient": "protocol", "command": "protocol", "placement": "protocol", "extension": "contract", "compose": "model",
}

// groupOf returns the group of a package of the controller, or "".
func groupOf(name string) string {
	if within, isInternal := strings.CutPrefix(name, "reconcile/internal/"); isInternal {
		group, _, _ := strings.Cut(within, "/")
		return group
	}
	if within, isPublic := strings.CutPrefix(name, "reconcile/"); isPublic {
		return publicGroups[within]
	}
	return ""
}

func layerOf(group string) int {
	return slices.IndexFunc(controllerLayers, func(groups []string) bool { return slices.Contains(groups, group) })
}

func TestControllerGroupsImportOnlyDownwards(t *testing.T) {
	for name, p := range listPackages(t) {
		group := groupOf(name)
		if group == "" {
			continue
		}
		if layerOf(group) < 0 {
			t.Errorf("%s is in no group of controllerLayers", name)
		}
		for _, path := range p.Imports {
			imported := strings.TrimPrefix(path, module)
			other := groupOf(imported)
			isBelow := other != "" && layerOf(other) < layerOf(group)
			if matchesPattern(imported, "reconcile/") && other != group && !isBelow {
				t.Errorf("%s imports %s, which is not below the group %s", name, imported, group)
			}
		}
	}
}

func TestHostLinksNothingOfTheController(t *testing.T) {
	for name, p := range listPackages(t) {
		if !matchesPattern(name, "reconcile/host/") {
			continue
		}
		for _, dep := range meshDependencies(p, "reconcile/") {
			if !matchesPattern(dep, "reconcile/host/") && groupOf(dep) != "protocol" {
				t.Errorf("%s links %s; move what both need to reconcile/internal/protocol", name, dep)
			}
		}
	}
}

func TestTopOfReconcileStaysSmall(t *testing.T) {
	entries, err := os.ReadDir("reconcile")
	if err != nil {
		t.Fatal(err)
	}
	var folders, sources int
	for _, entry := range entries {
		switch {
		case entry.IsDir():
			folders++
		case filepath.Ext(entry.Name()) == ".go" && !strings.HasSuffix(entry.Name(), "_test.go"):
			sources++
		}
	}
	if folders > 10 || sources > 15 {
		t.Errorf("reconcile has %d folders and %d source files, want at most 10 and 15; use a group of reconcile/internal", folders, sources)
	}
}
