package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestHintAppliesOnlyItsChange(t *testing.T) {
	m := newBuildingMesh(t)
	m.Hold(shopBuild(m.commit()))
	m.change("assign other --node n2", "n2=1")
	hinted := regexp.MustCompile(`mesh (\w+ \S+(?: --\S+| \d+)*)`)
	for _, c := range []struct{ command, versions string }{
		{"secret rotate shop sql --node n2", "n2=1"},
		{"place shop --replicas 2 --exclude n1", "n2=1 n3=1"},
		{"place shop --replicas 0", ""},
	} {
		m.scenario(t, c.command, func(t *testing.T) {
			out := m.change(c.command, m.versions()).stdout
			hint := hinted.FindStringSubmatch(out)
			if hint == nil {
				t.Fatalf("output = %q, want a hint", out)
			}
			m.change(hint[1], c.versions).wantStdout("  1. ")
			if changes := m.takeChanges(); strings.Contains(changes, "other") {
				t.Errorf("changes = %q, want none to the module other", changes)
			}
		})
	}
}
