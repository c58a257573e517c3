package controller

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestAddedPluginReplacesTheProgramsOwn(t *testing.T) {
	var out strings.Builder
	root := newRootCommand([]extension.Extension{
		extension.Plugin("racks", extension.Extension{Requires: []string{"absent"}}), extension.Plugin("other", extension.Extension{}),
	})
	root.SetOut(&out)
	root.SetArgs([]string{"check-plugins"})
	if err := root.Execute(); err == nil || !strings.Contains(err.Error(), "racks requires absent") {
		t.Errorf("error = %v, want the registration's problem", err)
	}
	added = []addedPlugin{{extension.Plugin("racks", extension.Extension{}), "sha256:1"}}
	defer func() { added = nil }()
	if err := root.Execute(); err != nil || out.String() != "other\nracks\n" {
		t.Errorf("output = %q, %v; want other and racks", &out, err)
	}
}
